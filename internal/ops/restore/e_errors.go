package restore

import (
	"time"

	"pgha/internal/model/cluster"
)

// damagedBackupError is a failure that another backup may not have.
type damagedBackupError struct{ error }

func (d damagedBackupError) Unwrap() error { return d.error }

// targetNotReachedError means that the WAL ends before the recovery target.
type targetNotReachedError struct{ lastCommit time.Time } // zero if there is no commit

// Error implements error.
func (e targetNotReachedError) Error() string {
	return "the archived WAL ends before the recovery target"
}

// walFetchError means that the repository failed before the server reached its target. The replay can resume.
type walFetchError struct {
	error
	reason, file string
}

func (e walFetchError) Unwrap() error { return e.error }

// earlyEndError means that a replay has ended at a position, although later WAL is archived.
type earlyEndError struct {
	error
	position uint64
}

func (e earlyEndError) Unwrap() error { return e.error }

// lateTablespaceError means that a tablespace was created after the newest backup. The next backup will include it.
type lateTablespaceError struct{ error }

func (e lateTablespaceError) Unwrap() error { return e.error }

// unreachableTargetError is the refusal for a target that is not in the WAL.
type unreachableTargetError struct {
	error
	cause targetNotReachedError
}

func (u unreachableTargetError) Unwrap() []error { return []error{u.error, u.cause} }

// refuseNotReached suggests a reachable target when the WAL ends before t.
func refuseNotReached(t Target, e targetNotReachedError) error {
	switch {
	case t.Point != "":
		return cluster.Errorf(cluster.CodeBadRequest,
			"there is no restore point %q in the retained WAL: see pgha backup list for the restorable period", t.Point)
	case t.Position.isSet():
		return cluster.Errorf(cluster.CodeBadRequest, "the WAL ends before %s; for the newest state: --to latest", t)
	case e.lastCommit.IsZero():
		return cluster.Errorf(cluster.CodeBadRequest, "nothing was committed between the backup and %s: for the newest state: --to latest", t)
	}
	// PostgreSQL stops at a time when it sees a commit after it.
	return cluster.Errorf(cluster.CodeBadRequest, "the newest time is %s; for the newest state: --to latest",
		formatTime(e.lastCommit.Add(-time.Microsecond)))
}

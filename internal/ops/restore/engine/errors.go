package engine

import (
	"errors"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
)

// The type of an attempt's error says where the fault lies. isWorthTrying derives from it which backup can do better:
//
//	damagedBackupError          the backup               any other backup
//	walFetchError               an archived WAL file     a newer backup
//	LateTablespaceError         WAL unfit for this host  a newer backup
//	earlyEndError               a WAL record             a backup that ends after it
//	selection.LaterBackupError  the backup's date        a backup that ends before the target
//	TargetNotReachedError       the end of the WAL       above all one on another timeline
//	any other error             this host                none

// damagedBackupError is a failure that another backup may not have.
type damagedBackupError struct{ error }

func (d damagedBackupError) Unwrap() error { return d.error }

func isDamagedBackup(err error) bool { return errors.As(err, new(damagedBackupError)) }

func isPgBackRestError(err error) bool { return errors.As(err, new(*pgbackrest.Error)) }

// TargetNotReachedError means that the WAL ends before the recovery target.
type TargetNotReachedError struct{ lastCommit time.Time } // zero if there is no commit

// Error implements error.
func (e TargetNotReachedError) Error() string {
	return "the archived WAL ends before the recovery target"
}

// walFetchError means that the repository failed before the server reached its target. The replay can resume.
type walFetchError struct {
	error
	reason string // the error without its advice, for the progress line before a retry
	file   string
}

func (e walFetchError) Unwrap() error { return e.error }

// earlyEndError means that a replay has ended at a position, although later WAL is archived.
type earlyEndError struct {
	error
	position uint64
}

func (e earlyEndError) Unwrap() error { return e.error }

// LateTablespaceError means that a tablespace was created after the newest backup. The next backup will include it.
type LateTablespaceError struct{ error }

// Unwrap returns the refusal for the operator.
func (e LateTablespaceError) Unwrap() error { return e.error }

// unreachableTargetError is what the operator sees when no candidate reaches the target. It has the text of the refusal, and callers
// still find the [TargetNotReachedError] in it.
type unreachableTargetError struct {
	error
	cause TargetNotReachedError
}

func (u unreachableTargetError) Unwrap() []error { return []error{u.error, u.cause} }

// refuseNotReached suggests a reachable target when the WAL ends before t.
func refuseNotReached(t target.Target, e TargetNotReachedError) error {
	switch {
	case t.Point != "":
		return cluster.Errorf(cluster.CodeBadRequest,
			"there is no restore point %q in the retained WAL: see pgha backup list for the restorable period", t.Point)
	case t.Position.IsSet():
		return cluster.Errorf(cluster.CodeBadRequest, "the WAL ends before %s; for the newest state: --to latest", t)
	case e.lastCommit.IsZero():
		return cluster.Errorf(cluster.CodeBadRequest, "nothing was committed between the backup and %s: for the newest state: --to latest", t)
	}
	// PostgreSQL stops at a time when it sees a commit after it.
	return cluster.Errorf(cluster.CodeBadRequest, "the newest time is %s; for the newest state: --to latest",
		message.Time(e.lastCommit.Add(-time.Microsecond)))
}

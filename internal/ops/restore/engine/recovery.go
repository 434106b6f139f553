package engine

import (
	"context"
	"errors"
	"time"

	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/pgbackrest"
)

// Recovery is the one path from a backup to a verified database: copy, replay, verify, and on failure the next candidate.
// The kinds of restore differ only in its options, which the constructors in kinds.go set.
type Recovery struct {
	Workspace
	Hooks Hooks
	// Background leaves CPU and disk to a PostgreSQL that serves on this host.
	Background bool

	// layout is nil if the data is there already, and no backup is copied.
	layout Layout
	// durable means that the result will serve clients. Other results are deleted after use.
	durable bool
	// readOnly makes the transactions of a result that is not durable read-only by default.
	readOnly bool
	// besideLive means that another data directory on this host owns the tablespaces.
	besideLive bool
	// strict refuses a result with an unreadable database. Without it, the readable ones are better than none.
	strict bool
	// retries is how often the replay continues after the repository failed.
	retries int

	// The remaining fields describe the last attempt.

	// stopWarning says what was doubtful about the WAL position of the target time.
	stopWarning string
	// restoredDatabases lists the databases before the replay, to find those that the replay creates.
	restoredDatabases map[string]time.Time
}

// Layout prepares the directories for a backup, and adds them to pgBackRest's options.
type Layout func(context.Context, selection.Candidate, *pgbackrest.RestoreOptions) error

// Recovered is a verified result, with its running server.
type Recovered struct {
	*Server
	Result
	From selection.Candidate
	// Skipped describes the damaged backups that were tried first.
	Skipped string
}

// RecoverTo restores the plan's target and returns the running server. After an error no server runs.
func (r *Recovery) RecoverTo(ctx context.Context, plan selection.Plan) (out Recovered, err error) {
	var earlier rejectedBackups
	skipped, err := r.TryCandidates(ctx, plan, func(c selection.Candidate, isLast bool) (err error) {
		out, err = r.recoverFrom(ctx, plan, c, isLast, &earlier)
		return err
	})
	out.Skipped = skipped
	out.Warning = message.JoinWarnings(skipped, r.stopWarning, out.Warning)
	return out, err
}

// rejectedBackups remembers the backups of one recovery that pgBackRest could copy, but that gave no usable database.
type rejectedBackups struct {
	// suspicions are recorded only when another backup works. Until then this host or the WAL may be at fault.
	suspicions pgbackrest.Evidence
	// lastProblem describes the unreadable databases of the last such backup.
	lastProblem string
}

// recoverFrom restores and verifies one candidate. isLast means that no other one follows. After an error no server runs.
func (r *Recovery) recoverFrom(ctx context.Context, plan selection.Plan, c selection.Candidate, isLast bool, earlier *rejectedBackups,
) (Recovered, error) {
	s, err := r.copyAndReplay(ctx, plan, c)
	if err != nil {
		if isDamagedBackup(err) && !isPgBackRestError(err) { // an error of pgBackRest brings its own evidence
			earlier.suspicions = append(earlier.suspicions, pgbackrest.SuspectFiles(c.Backup))
		}
		return Recovered{}, err
	}
	found, err := r.examine(ctx, s, plan, c)
	if err != nil {
		s.Kill()
		return Recovered{}, err
	}
	// A problem that two backups share lies in the database or on this host.
	anotherMayBeBetter := !isLast && found.problem != earlier.lastProblem
	switch {
	case found.problem == "":
		plan.Record(ctx, earlier.suspicions...)
	case anotherMayBeBetter:
		earlier.suspicions = append(earlier.suspicions, found.suspicion)
		earlier.lastProblem = found.problem
		s.Kill()
		return Recovered{}, damagedBackupError{errors.New(found.problem)}
	case r.strict:
		s.Kill()
		return Recovered{}, errUnreadable(found.problem)
	}
	return Recovered{Server: s, Result: found.Result, From: c}, nil
}

// findings are the outcome of the examination of a restored server.
type findings struct {
	Result
	// problem describes the databases that are unreadable or may have wrong rows, or is "". The result's warning includes it.
	problem string
	// suspicion is what the problem would mean for the backup.
	suspicion pgbackrest.Suspicion
}

// examine verifies a server that was restored from c, and looks for databases that the replay has copied wrongly.
func (r *Recovery) examine(ctx context.Context, s *Server, plan selection.Plan, c selection.Candidate) (findings, error) {
	result, unreadable, err := s.verify(ctx, plan, c)
	if err != nil {
		return findings{}, err
	}
	miscopied, err := r.findMiscopied(ctx, s, plan, c)
	if err != nil {
		return findings{}, err
	}
	found := findings{Result: result, problem: unreadable, suspicion: pgbackrest.SuspectFiles(c.Backup)}
	if miscopied != "" {
		found.problem = message.JoinWarnings(miscopied, unreadable)
		found.Warning = message.JoinWarnings(miscopied, result.Warning)
		found.suspicion = pgbackrest.SuspectBackup(pgbackrest.CopiedDatabase, c.Backup)
	}
	return found, nil
}

package restore

import (
	"context"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// An in-place restore copies and replays while the cluster still serves, so that the outage does not grow with the database.
// This step comes before the restore is stored in etcd: if it fails or is interrupted, nothing has changed.

// PrepareTask restores into a new directory on the primary's host while PostgreSQL runs.
var PrepareTask = node.Task[PrepareRequest, node.None]{Name: "prepare-restore"}

// PrepareRequest names the restore and its target.
type PrepareRequest struct {
	ID string `json:"id"`
	To Target `json:"to"`
}

const (
	// preparedCopyTTL is how long a prepared copy waits for its restore to begin.
	preparedCopyTTL = 2 * time.Minute
	// A restore to the latest state replays new WAL in rounds, until a round is this short or the last one.
	shortCatchUp = 10 * time.Second
	maxCatchUps  = 5
)

// preparedCopy is a copy that waits for the cluster to stop.
type preparedCopy struct {
	id      string
	expires time.Time
	// unfinished is the origin of a copy that has yet to replay the last WAL; nil: the copy is complete.
	unfinished *candidate
	warning    string
}

// catchUp replays the WAL that this primary has written until now, and leaves the copy in recovery.
func (m *Manager) catchUp(ctx context.Context, rec *recovery, timeline uint32) error {
	for range maxCatchUps {
		// The copy can resume its replay only at a checkpoint.
		conn, err := m.n.ConnectLocalPostgres(ctx)
		if err != nil {
			return err
		}
		_, err = conn.Exec(ctx, "CHECKPOINT")
		var position uint64
		if err == nil {
			err = conn.QueryRow(ctx, "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint").Scan(&position)
		}
		_ = conn.Close(ctx)
		now := time.Now()
		if err == nil {
			err = archiveWALOn(ctx, m.n, m.n.Config.Name)
		}
		if err != nil {
			return errNotArchived(err)
		}
		if err := rec.replayAndStop(ctx, timeline, position); err != nil || time.Since(now) < shortCatchUp {
			return err
		}
	}
	return nil
}

func errNotArchived(cause error) error {
	return cluster.Errorf(cluster.CodeUnavailable,
		"the primary cannot archive its newest WAL, and a restore would lose those commits: %s; see pgha status", cause)
}

// takePrepared returns the copy for a restore once: an interrupted replay is not continued.
func (m *Manager) takePrepared(id string) (p preparedCopy) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.prepared.id == id {
		p = m.prepared
	}
	m.prepared = preparedCopy{}
	return p
}

// prepareOn runs [PrepareTask] for a restore that has not begun.
func prepareOn(ctx context.Context, n *node.Node, run *ops.Run, op operation) error {
	m, err := n.Member(op.Node)
	if err != nil {
		return err
	}
	run.IfAborted("the database is unchanged, and %s deletes its copy", op.Node)
	if op.rewinds() { // --yes skips the plan
		run.Report("warning: commits succeed during the copy and are then discarded: to prevent them, cancel and run %s --offline",
			op.resumeCommand())
	}
	run.Report("%s: restoring into a new directory; the cluster keeps serving clients", op.Node)
	_, err = withNodeProgress(ctx, n, run, m,
		func() (node.None, error) { return PrepareTask.RunOn(ctx, n, m, PrepareRequest{op.ID, op.Target}) })
	if err != nil {
		return wrapNodeError(op.Node, err)
	}
	return nil
}

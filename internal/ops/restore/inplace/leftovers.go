package inplace

import (
	"errors"
	"sync"
	"time"

	"pgha/internal/node"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/pgtool"
)

// leftovers tracks what a restore may have left on this node, and deletes it when no restore runs.
type leftovers struct {
	n     *node.Node
	state *Store
	jobs  *worker.Jobs
	disk  *worker.Disk

	mu        sync.Mutex
	cleanedUp bool // an aborted restore has no leftovers
	// sawRestore is set when this daemon has held Patroni for a restore.
	sawRestore bool
	prepared   preparedCopy
}

// preparedCopy is a copy that waits for the cluster to stop.
type preparedCopy struct {
	id      string
	expires time.Time
	// unfinished is the origin of a copy that has yet to replay the last WAL; nil: the copy is complete.
	unfinished *selection.Candidate
	warning    string
}

// takePrepared returns the copy for a restore once: an interrupted replay is not continued.
func (l *leftovers) takePrepared(id string) (p preparedCopy) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.prepared.id == id {
		p = l.prepared
	}
	l.prepared = preparedCopy{}
	return p
}

// cleanUpAborted deletes the leftovers of an aborted restore. It runs once after each restore and at daemon startup.
func (l *leftovers) cleanUpAborted() {
	l.mu.Lock()
	cleanedUp, sawRestore := l.cleanedUp || time.Now().Before(l.prepared.expires), l.sawRestore
	l.mu.Unlock()
	if cleanedUp {
		return
	}
	ctx, release, err := l.jobs.BeginIdle(l.jobs.DaemonContext(), "the cleanup after a restore")
	if err != nil {
		return // retried later
	}
	go func() {
		defer release()
		state, _, err := l.state.Fetch(ctx)
		if err != nil || state.Current != nil {
			return
		}
		// An interrupted undo may still be recovering there. After a mere daemon restart, a process there belongs to an operator
		// inspecting the data.
		if last := state.Last; sawRestore && last != nil {
			err = pgtool.KillAllIn(ctx, asidePath(l.n, *last))
		}
		if err = errors.Join(err, rebuildWorkspace(l.n, l.disk).Clear(ctx)); err != nil {
			l.n.Log.Warn("cannot clean up after a restore", "err", err)
			return
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.cleanedUp, l.sawRestore, l.prepared = true, false, preparedCopy{}
	}()
}

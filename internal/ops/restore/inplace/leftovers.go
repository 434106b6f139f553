package inplace

import (
	"context"
	"errors"
	"sync"
	"time"

	"pgha/internal/node"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/pgtool"
)

// remains is what a restore may have left on this node. Each value includes the ones before it.
type remains int

const (
	nothingRemains remains = iota
	// copyRemains is a copy in the restore's workspace. A daemon that starts must assume one.
	copyRemains
	// serverRemains is a server on the former data, which an interrupted undo may have started. Only a daemon that has taken part in
	// the restore assumes one: otherwise a process there belongs to an operator who inspects that data.
	serverRemains
)

// leftovers tracks what a restore may have left on this node, and deletes it when no restore runs.
type leftovers struct {
	n     *node.Node
	state *Store
	jobs  *worker.Jobs
	disk  *worker.Disk

	mu       sync.Mutex
	remains  remains
	prepared preparedCopy // zero if no copy waits for a restore
}

// preparedCopy is a copy that [PrepareTask] has made, and that waits for its restore to stop the cluster.
type preparedCopy struct {
	id string // of the restore
	// expires is when the copy becomes a leftover, unless the restore has begun.
	expires time.Time
	paused  *pausedReplay // nil if the copy is complete
}

// noteRestore records that this node takes part in a restore.
func (l *leftovers) noteRestore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remains = serverRemains
}

// keepPrepared protects the copy for the restore id from the cleanup, for [preparedCopyTTL].
func (l *leftovers) keepPrepared(id string, paused *pausedReplay) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.prepared = preparedCopy{id: id, expires: time.Now().Add(preparedCopyTTL), paused: paused}
	l.remains = max(l.remains, copyRemains)
}

// hasPrepared reports whether the copy for the restore id is neither taken nor deleted.
func (l *leftovers) hasPrepared(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.prepared.id == id
}

// expirePrepared lets the next reconcile pass delete the copy for the restore id, and triggers that pass.
func (l *leftovers) expirePrepared(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.prepared.id == id {
		l.prepared.expires = time.Time{}
		l.n.Wake()
	}
}

// takePrepared forgets the prepared copy, and returns its paused replay if it has one and belongs to the restore id.
// A second call returns nil, because a replay that was interrupted must not be continued.
func (l *leftovers) takePrepared(id string) *pausedReplay {
	l.mu.Lock()
	defer l.mu.Unlock()
	prepared := l.prepared
	l.prepared = preparedCopy{}
	if prepared.id != id {
		return nil
	}
	return prepared.paused
}

// cleanUp starts the deletion of the leftovers, if there are any. Each reconcile pass without a restore calls it, and so repeats a
// deletion that has failed.
func (l *leftovers) cleanUp() {
	l.mu.Lock()
	left, copyWaits := l.remains, time.Now().Before(l.prepared.expires)
	l.mu.Unlock()
	if left == nothingRemains || copyWaits {
		return
	}
	ctx, release, err := l.jobs.BeginIdle(l.jobs.DaemonContext(), "the cleanup after a restore")
	if err != nil {
		return // another job runs
	}
	go func() {
		defer release()
		l.remove(ctx, left)
	}()
}

// remove deletes the leftovers, if etcd confirms that no restore runs.
func (l *leftovers) remove(ctx context.Context, left remains) {
	state, _, err := l.state.Fetch(ctx)
	if err != nil || state.Current != nil {
		return
	}
	if left == serverRemains && state.Last != nil {
		err = pgtool.KillAllIn(ctx, asidePath(l.n, *state.Last))
	}
	if err = errors.Join(err, rebuildWorkspace(l.n, l.disk).Clear(ctx)); err != nil {
		l.n.Log.Warn("cannot clean up after a restore", "err", err)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remains, l.prepared = nothingRemains, preparedCopy{}
}

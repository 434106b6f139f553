package inplace

import (
	"context"
	"fmt"

	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/worker"
)

// holder keeps this node's PostgreSQL stopped in the phases that require it.
type holder struct {
	n         *node.Node
	postgres  ops.LocalPostgres
	state     *Store
	jobs      *worker.Jobs
	leftovers *leftovers
	downtime  ops.Downtime
}

// Reconcile keeps this node's PostgreSQL stopped while an in-place restore requires it. Each reconcile pass calls it before
// starting Patroni.
func (h *holder) Reconcile(ctx context.Context) error {
	state := h.state.Cached()
	if state == nil {
		return nil // etcd has not answered yet, and without it Patroni starts no PostgreSQL either
	}
	held := h.downtime.Held()
	mayRun := decideMayRun(state.Current, h.n.Config.Name)
	runsAsAllowed := mayRun && !held
	isStoppedAsRequired := !mayRun && held && !h.postgres.IsDatabaseRunning()
	if runsAsAllowed || isStoppedAsRequired {
		if state.Current == nil {
			h.leftovers.cleanUp()
		}
		return nil
	}
	// The cached state may be stale, and must not stop a serving PostgreSQL.
	latest, _, err := h.state.Fetch(ctx)
	if err != nil {
		if !mayRun && !h.postgres.IsDatabaseRunning() {
			h.holdPatroni()
		}
		return fmt.Errorf("the state of the restore is unknown: %w", err)
	}
	if decideMayRun(latest.Current, h.n.Config.Name) {
		h.downtime.Release()
		return nil
	}
	h.holdPatroni()
	if h.postgres.IsDatabaseRunning() { // this node missed the halt request
		h.downtime.StopInBackground(h.jobs.DaemonContext(), func(err error) {
			if err != nil {
				h.n.Log.Warn("cannot stop PostgreSQL for a restore of the cluster", "err", err)
			}
		})
	}
	return nil
}

// holdPatroni prevents Patroni from starting.
func (h *holder) holdPatroni() {
	h.leftovers.noteRestore()
	h.downtime.Hold(true)
}

func (h *holder) holdReason() string {
	state := h.state.Cached()
	if state == nil || state.Current == nil {
		return "waiting for a restore to finish"
	}
	return fmt.Sprintf("%s has not finished: clients are blocked until the data is verified", state.Current)
}

// halt stops this node's PostgreSQL, and keeps it stopped.
func (h *holder) halt(ctx context.Context) error {
	h.downtime.Stopping.Lock()
	defer h.downtime.Stopping.Unlock()
	h.holdPatroni()
	return h.downtime.StopLocked(ctx, h.n.Config.Name)
}

// decideMayRun reports whether PostgreSQL may run on a node during a restore. To prevent split-brain, replicas stop before the
// primary and start only when the restored primary serves.
func decideMayRun(current *operation, node string) bool {
	switch {
	case current == nil, current.Phase == phaseFollow:
		return true
	case current.Phase == phaseStopReplicas, current.Phase == phaseStart:
		return node == current.Node
	}
	return false
}

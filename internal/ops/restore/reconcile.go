package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgtool"
)

// KeyState is the etcd key of the state of in-place restores, relative to the cluster prefix.
const KeyState = "restores"

// LoadState reads the restore state into w in each reconcile pass.
func (r *Manager) LoadState(ctx context.Context, store *cluster.Reader, w *node.World) error {
	state, err := r.state.Read(ctx, store)
	if err != nil {
		return err
	}
	w.Restoring, w.RestoredAt, w.Undo = state.status(), time.Time{}, state.undoStatus()
	if u := w.Undo; u != nil && !slices.ContainsFunc(w.Members, func(m cluster.Member) bool { return m.Name == u.Node }) {
		w.Undo = nil // the former data left with its node
	}
	if n := len(state.Forks); n > 0 {
		w.RestoredAt = state.Forks[n-1].At
	}
	return nil
}

// saveState stores the state with [ops.StoredState.Put], caches it and triggers a reconcile pass.
func (r *Manager) saveState(ctx context.Context, state restoreState, rev int64, extraOps ...clientv3.Op) error {
	state.Forks = state.Forks[max(0, len(state.Forks)-maxForks):]
	err := r.state.Put(ctx, state, rev, nil, extraOps...)
	if err == nil {
		r.state.SetCached(state)
		r.n.Wake()
	}
	return err
}

// Reconcile keeps this node's PostgreSQL stopped while an in-place restore requires it. Each reconcile pass calls it before
// starting Patroni.
func (r *Manager) Reconcile(ctx context.Context) error {
	state := r.state.Cached()
	if state == nil {
		return nil // Patroni waits for etcd too
	}
	held := r.downtime.Held()
	mayRun := decideMayRun(state.Current, r.n.Config.Name)
	if mayRun != held && (mayRun || !r.host.IsDatabaseRunning()) {
		if state.Current == nil {
			r.cleanUpAborted()
		}
		return nil
	}
	// The cached state may be stale, and must not stop a serving PostgreSQL.
	latest, _, err := r.state.Fetch(ctx)
	if err != nil {
		if !mayRun && !r.host.IsDatabaseRunning() {
			r.holdPatroni()
		}
		return fmt.Errorf("the state of the restore is unknown: %w", err)
	}
	if decideMayRun(latest.Current, r.n.Config.Name) {
		r.downtime.Release()
		return nil
	}
	r.holdPatroni()
	if r.host.IsDatabaseRunning() { // this node missed the halt request
		r.downtime.StopInBackground(r.daemonCtx, func(err error) {
			if err != nil {
				r.n.Log.Warn("cannot stop PostgreSQL for a restore of the cluster", "err", err)
			}
		})
	}
	return nil
}

// cleanUpAborted deletes the leftovers of an aborted restore. It runs once after each restore and at daemon startup.
func (r *Manager) cleanUpAborted() {
	r.mu.Lock()
	cleanedUp, sawRestore := r.cleanedUp || time.Now().Before(r.prepared.expires), r.sawRestore
	r.mu.Unlock()
	if cleanedUp {
		return
	}
	ctx, release, err := r.beginJob(r.daemonCtx, "the cleanup after a restore")
	if err != nil {
		return // retried later
	}
	go func() {
		defer release()
		state, _, err := r.state.Fetch(ctx)
		if err != nil || state.Current != nil {
			return
		}
		// An interrupted undo may still be recovering there. After a mere daemon restart, a process there belongs to an operator
		// inspecting the data.
		if last := state.Last; sawRestore && last != nil {
			err = pgtool.KillAllIn(ctx, r.asidePath(*last))
		}
		if err = errors.Join(err, r.rebuildWorkspace().Clear(ctx)); err != nil {
			r.n.Log.Warn("cannot clean up after a restore", "err", err)
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.cleanedUp, r.sawRestore, r.prepared = true, false, preparedCopy{}
	}()
}

// holdPatroni prevents Patroni from starting.
func (r *Manager) holdPatroni() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanedUp, r.sawRestore = false, true
	r.downtime.Hold(true)
}

func (r *Manager) holdReason() string {
	state := r.state.Cached()
	if state == nil || state.Current == nil {
		return "waiting for a restore to finish"
	}
	return fmt.Sprintf("%s is in progress: clients are blocked until the data is verified", state.Current)
}

// halt stops this node's PostgreSQL, and keeps it stopped.
func (r *Manager) halt(ctx context.Context) error {
	r.downtime.Stopping.Lock()
	defer r.downtime.Stopping.Unlock()
	r.holdPatroni()
	return r.downtime.StopLocked(ctx, r.n.Config.Name)
}

// HaltResult describes a stopped PostgreSQL.
type HaltResult struct {
	At          time.Time `json:"at"`
	Timeline    uint32    `json:"timeline"`
	SegmentSize uint64    `json:"segment,omitempty"`
	Clean       bool      `json:"clean,omitempty"`
}

// handleHalt stops this node's PostgreSQL if the stored phase requires it. A delayed request must not stop a serving PostgreSQL.
func (r *Manager) handleHalt(ctx context.Context, _ node.None) (out HaltResult, err error) {
	state, _, err := r.state.FetchWithRetry(ctx)
	if err != nil {
		return out, err
	}
	if decideMayRun(state.Current, r.n.Config.Name) {
		return out, cluster.Errorf(cluster.CodeConflict, "no restore requires stopping PostgreSQL on %s", r.n.Config.Name)
	}
	// Finish the shutdown even if the caller disconnects.
	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ops.HaltTimeout)
	defer cancel()
	if err := r.halt(stopCtx); err != nil {
		return out, err
	}
	if state.Current.Node != r.n.Config.Name { // its data may be an incomplete copy
		return out, nil
	}
	control, err := r.readControl(ctx)
	out = HaltResult{time.Now().UTC(), control.Timeline, control.SegmentSize, control.State == cleanShutdown}
	return out, err
}

package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgtool"
)

// KeyState is the etcd key of the state of in-place restores, relative to the cluster prefix.
const KeyState = "restores"

// LoadState reads the restore state into w in each reconcile pass.
func (m *Manager) LoadState(ctx context.Context, store *cluster.Reader, w *node.World) error {
	state, err := m.state.Read(ctx, store)
	if err != nil {
		return err
	}
	w.Restoring, w.RestoredAt, w.Undo = state.status(), time.Time{}, state.undoStatus()
	if u := w.Undo; u != nil && !slices.ContainsFunc(w.Members, func(member cluster.Member) bool { return member.Name == u.Node }) {
		w.Undo = nil // the former data left with its node
	}
	if n := len(state.Forks); n > 0 {
		w.RestoredAt = state.Forks[n-1].At
	}
	if state.Last != nil {
		w.RestoredOn = state.Last.Node
	}
	return nil
}

// saveState stores the state with [ops.StoredState.Put], caches it and triggers a reconcile pass.
func (m *Manager) saveState(ctx context.Context, state restoreState, rev int64, extraOps ...clientv3.Op) error {
	state.Forks = state.Forks[max(0, len(state.Forks)-maxForks):]
	err := m.state.Put(ctx, state, rev, nil, extraOps...)
	if err == nil {
		m.state.SetCached(state)
		m.n.Wake()
	}
	return err
}

// Reconcile keeps this node's PostgreSQL stopped while an in-place restore requires it. Each reconcile pass calls it before
// starting Patroni.
func (m *Manager) Reconcile(ctx context.Context) error {
	state := m.state.Cached()
	if state == nil {
		return nil // Patroni waits for etcd too
	}
	held := m.downtime.Held()
	mayRun := decideMayRun(state.Current, m.n.Config.Name)
	if mayRun != held && (mayRun || !m.deps.IsDatabaseRunning()) {
		if state.Current == nil {
			m.cleanUpAborted()
		}
		return nil
	}
	// The cached state may be stale, and must not stop a serving PostgreSQL.
	latest, _, err := m.state.Fetch(ctx)
	if err != nil {
		if !mayRun && !m.deps.IsDatabaseRunning() {
			m.holdPatroni()
		}
		return fmt.Errorf("the state of the restore is unknown: %w", err)
	}
	if decideMayRun(latest.Current, m.n.Config.Name) {
		m.downtime.Release()
		return nil
	}
	m.holdPatroni()
	if m.deps.IsDatabaseRunning() { // this node missed the halt request
		m.downtime.StopInBackground(m.daemonCtx, func(err error) {
			if err != nil {
				m.n.Log.Warn("cannot stop PostgreSQL for a restore of the cluster", "err", err)
			}
		})
	}
	return nil
}

// cleanUpAborted deletes the leftovers of an aborted restore. It runs once after each restore and at daemon startup.
func (m *Manager) cleanUpAborted() {
	m.mu.Lock()
	cleanedUp, sawRestore := m.cleanedUp || time.Now().Before(m.prepared.expires), m.sawRestore
	m.mu.Unlock()
	if cleanedUp {
		return
	}
	ctx, release, err := m.beginIdleJob(m.daemonCtx, "the cleanup after a restore")
	if err != nil {
		return // retried later
	}
	go func() {
		defer release()
		state, _, err := m.state.Fetch(ctx)
		if err != nil || state.Current != nil {
			return
		}
		// An interrupted undo may still be recovering there. After a mere daemon restart, a process there belongs to an operator
		// inspecting the data.
		if last := state.Last; sawRestore && last != nil {
			err = pgtool.KillAllIn(ctx, m.asidePath(*last))
		}
		if err = errors.Join(err, m.rebuildWorkspace().Clear(ctx)); err != nil {
			m.n.Log.Warn("cannot clean up after a restore", "err", err)
			return
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.cleanedUp, m.sawRestore, m.prepared = true, false, preparedCopy{}
	}()
}

// holdPatroni prevents Patroni from starting.
func (m *Manager) holdPatroni() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cleanedUp, m.sawRestore = false, true
	m.downtime.Hold(true)
}

func (m *Manager) holdReason() string {
	state := m.state.Cached()
	if state == nil || state.Current == nil {
		return "waiting for a restore to finish"
	}
	return fmt.Sprintf("%s has not finished: clients are blocked until the data is verified", state.Current)
}

// halt stops this node's PostgreSQL, and keeps it stopped.
func (m *Manager) halt(ctx context.Context) error {
	m.downtime.Stopping.Lock()
	defer m.downtime.Stopping.Unlock()
	m.holdPatroni()
	return m.downtime.StopLocked(ctx, m.n.Config.Name)
}

// HaltResult describes a stopped PostgreSQL.
type HaltResult struct {
	At          time.Time `json:"at"`
	Timeline    uint32    `json:"timeline"`
	SegmentSize uint64    `json:"segment,omitempty"`
	Clean       bool      `json:"clean,omitempty"`
}

// handleHalt stops this node's PostgreSQL if the stored phase requires it. A delayed request must not stop a serving PostgreSQL.
func (m *Manager) handleHalt(ctx context.Context, _ node.None) (out HaltResult, err error) {
	state, _, err := m.state.FetchWithRetry(ctx)
	if err != nil {
		return out, err
	}
	if decideMayRun(state.Current, m.n.Config.Name) {
		return out, cluster.Errorf(cluster.CodeConflict, "no restore requires stopping PostgreSQL on %s", m.n.Config.Name)
	}
	m.cancelCheck("the restore of the cluster") // a replica may need the space for a new copy
	// Finish the shutdown even if the caller disconnects.
	stopCtx, cancel := stall.WithLimit(context.WithoutCancel(ctx), ops.HaltStallLimit)
	defer cancel()
	if err := m.halt(stopCtx); err != nil {
		return out, err
	}
	if isEmptyData(m.n.Config.Postgres.DataDir) && m.deps.CheckMounted() == nil {
		if err := m.makeDataDir(); err != nil {
			return out, err
		}
	}
	if state.Current.Node != m.n.Config.Name { // its data may be an incomplete copy
		return out, nil
	}
	control, err := m.readControl(ctx)
	if control.Timeline == 0 || state.Current.Rescue != nil && !m.hasDatabase() {
		control = pgtool.Control{Timeline: m.archivedTimeline(ctx)}
	}
	out = HaltResult{m.now().UTC(), control.Timeline, control.SegmentSize, control.State == cleanShutdown}
	return out, err
}

package major

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

// LoadState reads the upgrade state into w in each reconcile pass.
func (m *Upgrader) LoadState(ctx context.Context, store *cluster.Reader, w *node.World) error {
	state, err := m.state.Read(ctx, store)
	if err == nil {
		w.Major, w.MajorChangedAt = state.status(), state.Changed
	}
	return err
}

// Resume returns the new value of [ops.KeyMajor] for a cluster that restarts with a database, of system identifier id, that
// differs from its saved state. It returns nil if the cluster must not use that database.
func (m *Upgrader) Resume(previous []byte, id string, chosen bool) ([]byte, error) {
	var state upgradeState
	if len(previous) > 0 {
		if err := json.Unmarshal(previous, &state); err != nil {
			return nil, fmt.Errorf("read the state of the PostgreSQL upgrade: %w", err)
		}
	}
	next, ok := state.resume(id, m.n.Config.PGMajor(), chosen, time.Now().UTC())
	if !ok {
		return nil, nil
	}
	return json.Marshal(next)
}

// saveState stores the state with [ops.StoredState.Put] and triggers a reconcile pass.
func (m *Upgrader) saveState(ctx context.Context, state upgradeState, rev int64, conditions []clientv3.Cmp, extraOps ...clientv3.Op) error {
	err := m.state.Put(ctx, state, rev, conditions, extraOps...)
	if err == nil {
		m.n.Wake()
	}
	return err
}

// Reconcile applies the current phase to this node. Each reconcile pass calls it before starting Patroni.
func (m *Upgrader) Reconcile(ctx context.Context) error {
	state := m.state.Cached()
	if state == nil || state.Phase == "" && !m.downtime.Held() {
		return nil // Patroni waits for etcd too
	}
	self := m.n.Config.Name
	if (state.canAbort() || state.Phase == phasePrepareRollback) && !m.hasActiveOperation(ctx) {
		ctx, cancel := context.WithTimeout(ctx, 2*ops.QuorumTimeout) // do not stall the pass
		defer cancel()
		if state.canAbort() {
			return m.abort(ctx, "the command was interrupted")
		}
		_, err := m.transition(ctx, phasePrepareRollback, func(state *upgradeState) { state.Phase = phaseCopy })
		return err
	}
	major := decideMajor(*state, self)
	nodeMode := decideMode(*state, self)
	needsSwitch := major != 0 && major != m.n.Config.PGMajor()
	if nodeMode == modeRunning && !needsSwitch {
		if state.Phase == phaseAborted && state.Node == self {
			if err := m.repairOldData(ctx, *state); err != nil {
				return err
			}
		}
		m.downtime.Release()
		return nil
	}
	m.downtime.Hold(nodeMode == modeStopped || needsSwitch)
	if nodeMode == modePostgresOnly {
		return m.host.StopPatroni(ctx)
	}
	if !m.linkMu.TryLock() {
		return nil // a running server belongs to pg_upgrade
	}
	m.linkMu.Unlock()
	if m.host.IsDatabaseRunning() {
		// The cached state may be stale, and must not stop a serving PostgreSQL.
		current, _, err := m.state.Fetch(ctx)
		if err != nil {
			return fmt.Errorf("the state of the PostgreSQL upgrade is unknown: %w", err)
		}
		if current.Phase != state.Phase {
			return nil // handled in the next pass
		}
		m.downtime.StopInBackground(context.Background(), func(err error) {
			if err != nil {
				m.n.Log.Warn("cannot stop PostgreSQL for its upgrade", "err", err)
			}
			m.n.Wake()
		})
		return nil
	}
	if needsSwitch {
		return m.switchVersion(*state, major)
	}
	return nil
}

// hasActiveOperation reports whether an operation holds the cluster lock, and so may still drive the upgrade. It returns true on errors.
func (m *Upgrader) hasActiveOperation(ctx context.Context) bool {
	client, err := m.n.Etcd()
	if err != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ops.QuorumTimeout)
	defer cancel()
	r, err := client.Get(ctx, ops.LockKey(m.n))
	return err != nil || len(r.Kvs) > 0
}

// abort returns all nodes to the old version, without data loss.
func (m *Upgrader) abort(ctx context.Context, reason string) error {
	state, rev, err := m.state.FetchWithRetry(ctx)
	if err != nil || !state.canAbort() {
		return err
	}
	state.Phase, state.AbortReason = phaseAborted, reason
	if err := m.saveState(ctx, state, rev, nil); err != nil {
		return err
	}
	m.n.Event(api.EventRecovery, "", api.ActorPgha, "the upgrade of PostgreSQL %d to %d was cancelled: %s. "+
		"PostgreSQL %d stays in use, and nothing is lost",
		state.From, state.To, reason, state.From)
	return nil
}

// switchVersion rewrites this node's configuration for another major version and restarts the daemon. PostgreSQL must be stopped.
func (m *Upgrader) switchVersion(state upgradeState, major int) error {
	if m.pendingReplies.Load() > 0 {
		return nil // let a local operation reply first
	}
	cfg, err := config.Load(m.n.Paths.Config())
	if err != nil {
		return err
	}
	current := m.n.Config.PGMajor()
	old := cfg.Postgres.DataDir
	if cfg.Postgres.DataDir, err = dirForVersion(old, current, major); err != nil {
		return err
	}
	cfg.Postgres.BinDir = binDirForVersion(cfg.Postgres.BinDir, current, major)
	if _, err := os.Stat(filepath.Join(cfg.Postgres.BinDir, "postgres")); err != nil {
		return fmt.Errorf("PostgreSQL %d is not installed here: apt-get install postgresql-%d", major, major)
	}
	if major == state.From && state.To == current {
		if err := m.retireNewData(state, old, cfg.Postgres.DataDir); err != nil {
			return err
		}
	}
	if m.n.Config.Name != state.Node && m.hasMarker(cfg.Postgres.DataDir) { // left by a rehearsal; clone the primary
		if err := m.removeIfMarked(cfg.Postgres.DataDir); err != nil {
			return err
		}
	}
	if err := m.mkdir(filepath.Dir(cfg.Postgres.DataDir)); err != nil {
		return err
	}
	if err := cfg.Save(m.n.Paths.Config()); err != nil {
		return err
	}
	m.n.Event(api.EventRestart, m.n.Config.Name, api.ActorPgha, "this node now uses PostgreSQL %d", major)
	m.host.Restart()
	return nil
}

// retireNewData prepares the rollback on a node that ran the new version. Only the last primary retains the new data, unless the
// operator discarded it. Old data that pg_upgrade linked is unusable and deleted.
func (m *Upgrader) retireNewData(state upgradeState, data, old string) error {
	if isDisabledByUpgrade(old) {
		if err := m.removeDataDir(old); err != nil {
			return fmt.Errorf("remove the old data that was upgraded to PostgreSQL %d: %w", state.To, err)
		}
	}
	switch _, err := os.Lstat(data); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("check the data of PostgreSQL %d: %w", state.To, err)
	case m.n.Config.Name != state.LastPrimary || state.Discard:
		if err := m.removeDataDir(data); err != nil {
			return fmt.Errorf("remove the data of PostgreSQL %d: %w", state.To, err)
		}
		return nil
	}
	to, err := patroni.SetAside(data)
	if err == nil {
		m.n.Event(api.EventRecovery, m.n.Config.Name, api.ActorPgha, "the data of PostgreSQL %d is kept in %s", state.To, to)
	}
	return err
}

// isDisabledByUpgrade reports whether pg_upgrade has linked a data directory or was about to.
func isDisabledByUpgrade(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "global", "pg_control"))
	_, oldErr := os.Stat(filepath.Join(dir, "global", "pg_control.old"))
	return errors.Is(err, fs.ErrNotExist) && oldErr == nil
}

// repairOldData re-enables the old data after an aborted pg_upgrade. This is safe because the new version never served:
// [phaseAborted] never follows [phaseStart].
func (m *Upgrader) repairOldData(ctx context.Context, state upgradeState) error {
	if m.host.IsDatabaseRunning() {
		return nil // the data is intact
	}
	data := filepath.Clean(m.n.Config.Postgres.DataDir)
	newData, err := dirForVersion(data, state.From, state.To)
	if err != nil {
		return err
	}
	if err := pgtool.KillAllIn(ctx, newData, data); err != nil {
		return err
	}
	if isDisabledByUpgrade(data) {
		control := filepath.Join(data, "global", "pg_control")
		if err := fsx.Rename(control+".old", control); err != nil {
			return fmt.Errorf("re-enable the old data directory: %w", err)
		}
		if err := fsx.SyncDir(filepath.Dir(control)); err != nil {
			return err
		}
	}
	return m.removeIfMarked(newData)
}

func (m *Upgrader) holdReason() string {
	if state := m.state.Cached(); state != nil {
		if u := state.status(); u != nil {
			return "waiting for " + u.String()
		}
	}
	return "waiting for an upgrade of PostgreSQL to finish"
}

// MarkReconciled records that a reconcile pass has fully applied the phase in w.
func (m *Upgrader) MarkReconciled(w node.World) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reconciledPhase = ""
	if w.Major != nil {
		m.reconciledPhase = phase(w.Major.Phase)
	}
}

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
	"pgha/internal/node/datasafety"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

// LoadState reads the upgrade state into w in each reconcile pass.
func (u *Upgrader) LoadState(ctx context.Context, store *cluster.Reader, w *node.World) error {
	state, err := u.state.Read(ctx, store)
	if err == nil {
		w.Major, w.MajorChangedAt = state.status(), state.Changed
		w.MajorIsDriven = u.unfinished(nil) != nil
	}
	return err
}

// Resume returns the new value of [ops.KeyMajor] for a cluster that restarts with a database, of system identifier id, that
// differs from its saved state. It returns nil if the cluster must not use that database.
func (u *Upgrader) Resume(previous []byte, id string, chosen bool) ([]byte, error) {
	var state upgradeState
	if len(previous) > 0 {
		if err := json.Unmarshal(previous, &state); err != nil {
			return nil, fmt.Errorf("read the state of the PostgreSQL upgrade: %w", err)
		}
	}
	next, ok := state.resume(id, u.n.Config.PGMajor(), chosen, time.Now().UTC())
	if !ok {
		return nil, nil
	}
	return json.Marshal(next)
}

// saveState stores the state with [ops.StoredState.Put] and triggers a reconcile pass.
func (u *Upgrader) saveState(ctx context.Context, state upgradeState, rev int64, conditions []clientv3.Cmp, extraOps ...clientv3.Op) error {
	err := u.state.Put(ctx, state, rev, conditions, extraOps...)
	if err == nil {
		u.n.Wake()
	}
	return err
}

// Reconcile applies the current phase to this node. Each reconcile pass calls it before starting Patroni.
func (u *Upgrader) Reconcile(ctx context.Context) error {
	state := u.state.Cached()
	if state == nil || state.Phase == "" && !u.downtime.Held() {
		return nil // Patroni waits for etcd too
	}
	self := u.n.Config.Name
	major := decideMajor(*state, self)
	nodeMode := decideMode(*state, self)
	needsSwitch := major != 0 && major != u.n.Config.PGMajor()
	if nodeMode == modeRunning && !needsSwitch {
		if state.Phase == phaseAborted && state.Node == self {
			if err := u.repairOldData(ctx, *state); err != nil {
				return err
			}
		}
		u.downtime.Release()
		return nil
	}
	u.downtime.Hold(nodeMode == modeStopped || needsSwitch)
	if nodeMode == modePostgresOnly {
		return u.deps.StopPatroni(ctx)
	}
	if !u.linkMu.TryLock() {
		return nil // a running server belongs to pg_upgrade
	}
	u.linkMu.Unlock()
	if u.deps.IsDatabaseRunning() {
		// The cached state may be stale, and must not stop a serving PostgreSQL.
		current, _, err := u.state.Fetch(ctx)
		if err != nil {
			return fmt.Errorf("the state of the PostgreSQL upgrade is unknown: %w", err)
		}
		if current.Phase != state.Phase {
			return nil // handled in the next pass
		}
		u.downtime.StopInBackground(context.Background(), func(err error) {
			if err != nil {
				u.n.Log.Warn("cannot stop PostgreSQL for its upgrade", "err", err)
			}
			u.n.Wake()
		})
		return nil
	}
	if needsSwitch {
		return u.switchVersion(*state, major)
	}
	return nil
}

// abort returns all nodes to the old version, without data loss.
func (u *Upgrader) abort(ctx context.Context, reason string) error {
	state, rev, err := u.state.FetchWithRetry(ctx)
	if err != nil || !state.canAbort() {
		return err
	}
	state.Phase, state.AbortReason = phaseAborted, reason
	if err := u.saveState(ctx, state, rev, nil); err != nil {
		return err
	}
	u.n.Event(api.EventRecovery, "", api.ActorPgha, "the upgrade of PostgreSQL %d to %d was cancelled: %s. "+
		"PostgreSQL %d stays in use, and nothing is lost",
		state.From, state.To, reason, state.From)
	return nil
}

// switchVersion rewrites this node's configuration for another major version and restarts the daemon. PostgreSQL must be stopped.
func (u *Upgrader) switchVersion(state upgradeState, major int) error {
	if u.pendingReplies.Load() > 0 {
		return nil // let a local operation reply first
	}
	cfg, err := config.Load(u.n.Paths.Config())
	if err != nil {
		return err
	}
	current := u.n.Config.PGMajor()
	old := cfg.Postgres.DataDir
	cfg.Postgres.DataDir, err = dirForVersion(old, current, major)
	if err != nil {
		return err
	}
	cfg.Postgres.BinDir = binDirForVersion(cfg.Postgres.BinDir, current, major)
	if _, err := os.Stat(filepath.Join(cfg.Postgres.BinDir, "postgres")); err != nil {
		return fmt.Errorf("PostgreSQL %d is not installed here: apt-get install postgresql-%d", major, major)
	}
	if major == state.From && state.To == current {
		if err := u.retireNewData(state, old, cfg.Postgres.DataDir); err != nil {
			return err
		}
	}
	if u.n.Config.Name != state.Node && u.hasMarker(cfg.Postgres.DataDir) { // left by a rehearsal; clone the primary
		if err := u.removeIfMarked(cfg.Postgres.DataDir); err != nil {
			return err
		}
	}
	if err := u.mkdir(filepath.Dir(cfg.Postgres.DataDir)); err != nil {
		return err
	}
	defer u.n.Paths.UpdateSpare(u.n.Paths.Config()) // the old one names the old data directory
	if err := cfg.Save(u.n.Paths.Config()); err != nil {
		return err
	}
	u.n.Event(api.EventRestart, u.n.Config.Name, api.ActorPgha, "this node now uses PostgreSQL %d", major)
	u.deps.Restart()
	return nil
}

// retireNewData prepares the rollback on a node that ran the new version.
// Old data that pg_upgrade linked is unusable and deleted.
func (u *Upgrader) retireNewData(state upgradeState, data, old string) error {
	if isDisabledByUpgrade(old) {
		if err := u.removeDataDir(old); err != nil {
			return fmt.Errorf("remove the old data that was upgraded to PostgreSQL %d: %w", state.To, err)
		}
	}
	holder := state.LastPrimary
	if state.KeepAll && mayHaveRows(data) {
		holder = u.n.Config.Name
	}
	verdict := datasafety.Decide(datasafety.Facts{
		Occasion: datasafety.Revert, Node: u.n.Config.Name, Discard: state.Discard, Primary: holder, PrimaryData: u.n.World().Data[holder],
	})
	switch _, err := os.Lstat(data); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("check the data of PostgreSQL %d: %w", state.To, err)
	case verdict.Action == datasafety.Delete:
		if err := u.removeDataDir(data); err != nil {
			return fmt.Errorf("remove the data of PostgreSQL %d: %w", state.To, err)
		}
		return nil
	}
	to, err := patroni.SetAside(data)
	if err == nil {
		u.n.Event(api.EventRecovery, u.n.Config.Name, api.ActorPgha, "the data of PostgreSQL %d is kept in %s", state.To, to)
	}
	return err
}

// mayHaveRows is false only for a data directory that is known to be empty or an unfinished copy.
func mayHaveRows(dir string) bool {
	info, err := patroni.InspectDataDir(dir)
	return err != nil || info.State != patroni.DataDirEmpty && info.Unfinished == ""
}

// isDisabledByUpgrade reports whether pg_upgrade has linked a data directory or was about to.
func isDisabledByUpgrade(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "global", "pg_control"))
	_, oldErr := os.Stat(filepath.Join(dir, "global", "pg_control.old"))
	return errors.Is(err, fs.ErrNotExist) && oldErr == nil
}

// repairOldData re-enables the old data after an aborted pg_upgrade. This is safe because the new version never served:
// [phaseAborted] never follows [phaseStart].
func (u *Upgrader) repairOldData(ctx context.Context, state upgradeState) error {
	if u.deps.IsDatabaseRunning() {
		return nil // the data is intact
	}
	data := filepath.Clean(u.n.Config.Postgres.DataDir)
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
	return u.removeIfMarked(newData)
}

func (u *Upgrader) holdReason() string {
	if state := u.state.Cached(); state != nil {
		if status := state.status(); status != nil {
			return "waiting for " + status.String()
		}
	}
	return "waiting for an upgrade of PostgreSQL to finish"
}

// MarkReconciled records that a reconcile pass has fully applied the phase in w.
func (u *Upgrader) MarkReconciled(w node.World) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reconciledPhase = ""
	if w.MajorUpgradeUnfinished() {
		u.reconciledPhase = phase(w.Major.Phase)
	}
}

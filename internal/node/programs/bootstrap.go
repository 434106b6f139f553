package programs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// bootstrapMarkerPath returns the file that marks a bootstrap in progress. Without it, a valid-looking data directory is never
// treated as partially initialized.
func (m *Manager) bootstrapMarkerPath() string {
	return filepath.Join(m.n.Paths.Lib, "bootstrap-pending")
}

// beforePatroniStart runs before each start of Patroni, including restarts.
func (m *Manager) beforePatroniStart(ctx context.Context) error {
	m.n.ProblemContext(ctx, api.CodeAlterSystem, m.cleanAutoConf()) // a full disk must not prevent the start
	if !m.n.State.IsBootstrapNode || m.n.State.Adopted != "" {
		return nil
	}
	w, err := m.deps.Observe(ctx)
	if err != nil {
		return err
	}
	if !w.ViewFresh {
		return errors.New("the cluster's state cannot be read yet")
	}
	return m.repairBootstrap(ctx, w)
}

// repairBootstrap undoes an interrupted bootstrap, for example after a power loss during initdb. Patroni's initialize key has no
// lease, so every node would otherwise wait forever.
func (m *Manager) repairBootstrap(ctx context.Context, w node.World) error {
	info, err := patroni.InspectDataDir(m.n.Config.Postgres.DataDir)
	if err != nil {
		return err
	}
	_, err = os.Stat(m.bootstrapMarkerPath())
	pending := err == nil
	action, reason := patroni.DecideBootstrapRepair(patroni.BootstrapObservation{
		Initialized: w.View.Initialized, SystemID: w.View.SystemID, Leader: w.View.Leader,
		BootstrapNode: true, Pending: pending, DataDir: info.State, PostgresRunning: info.Running,
	})
	switch action {
	case patroni.BootstrapRefuse, patroni.BootstrapWait:
		return fmt.Errorf("start Patroni: %s", reason)
	case patroni.BootstrapStopPostgres:
		m.n.Log.Warn("stopping PostgreSQL after an incomplete bootstrap", "why", reason)
		if err := m.StopPostgres(ctx); err != nil {
			return err
		}
		return m.repairBootstrap(ctx, w)
	case patroni.BootstrapRepair:
		if err := m.undoBootstrap(ctx, w, info.State); err != nil {
			return err
		}
		m.n.Log.Warn("an incomplete bootstrap was undone", "why", reason)
	}
	if w.View.SystemID == "" && !pending && info.State != patroni.DataDirValid { // an existing database is never undone
		return fsx.WriteFile(m.bootstrapMarkerPath(), []byte(time.Now().UTC().Format(time.RFC3339)+"\n"),
			0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	if w.View.SystemID != "" {
		return m.clearBootstrapMarker()
	}
	return nil
}

// killUnfinishedBootstrap kills a Patroni whose daemon died during the bootstrap. Having lost etcd, it would neither finish nor
// abort. The next start undoes its work, so a clean shutdown is unnecessary.
func (m *Manager) killUnfinishedBootstrap(ctx context.Context) error {
	if _, err := os.Stat(m.bootstrapMarkerPath()); err != nil {
		return nil // no bootstrap in progress
	}
	pid, err := supervisor.Lookup(m.n.Paths.Run, "patroni")
	if err != nil || pid == 0 {
		return err
	}
	m.n.Log.Warn("ending the Patroni of an unfinished bootstrap", "pid", pid)
	// Kill the process group: a surviving initdb would delete the directory of the next attempt. PostgreSQL is not in Patroni's group.
	return supervisor.Terminate(ctx, -pid, syscall.SIGKILL, 10*time.Second)
}

func (m *Manager) clearBootstrapMarker() error {
	if err := fsx.RemoveDurably(m.bootstrapMarkerPath()); err != nil {
		return fmt.Errorf("remove bootstrap marker: %w", err)
	}
	m.n.Problem(api.CodeBootstrap, nil)
	return nil
}

func (m *Manager) undoBootstrap(ctx context.Context, w node.World, dir patroni.DataDirState) error {
	if dir != patroni.DataDirEmpty {
		to, err := patroni.MoveAsideFailed(m.n.Config.Postgres.DataDir)
		if err != nil {
			return err
		}
		m.n.Log.Warn("the incomplete data directory was moved aside", "to", to)
	}
	if !w.View.Initialized {
		return nil
	}
	c, err := m.n.Etcd()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	key := patroni.Prefix(m.n.Config.Cluster) + patroni.KeyInitialize
	_, err = c.Txn(ctx).
		If(clientv3.Compare(clientv3.Value(key), "=", "")).
		Then(clientv3.OpDelete(key)).Commit()
	if err != nil {
		return fmt.Errorf("delete the marker of the incomplete bootstrap: %w", err)
	}
	return nil
}

// seedAdoptedConfig writes the dynamic configuration for an adopted database. Patroni normally creates it during its own bootstrap.
func (m *Manager) seedAdoptedConfig(ctx context.Context, w node.World, cfg patroni.Config) error {
	if m.n.State.Adopted == "" || w.View.Config != nil {
		return nil
	}
	value, err := json.Marshal(patroni.BootstrapDynamic(cfg))
	if err != nil {
		return fmt.Errorf("encode dynamic configuration: %w", err)
	}
	c, err := m.n.Etcd()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	key := patroni.Prefix(m.n.Config.Cluster) + patroni.KeyConfig
	_, err = c.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, string(value))).Commit()
	if err != nil {
		return fmt.Errorf("write dynamic configuration: %w", err)
	}
	return nil
}

// reconcileDynamicConfig updates Patroni's cluster-wide configuration, such as the members' slots.
func (m *Manager) reconcileDynamicConfig(ctx context.Context, w node.World, cfg patroni.Config) error {
	if !w.ViewFresh {
		return nil
	}
	if w.View.SystemID != "" && m.n.HoldsLeaderKey(w.View) {
		if err := m.clearBootstrapMarker(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	patch := dynamicPatch(w, m.n.Config.Name, cfg, m.deps.LostMembers())
	if len(patch) == 0 {
		return nil
	}
	err := m.n.PatroniAt(w, m.n.Config.Address, m.n.Config.Ports.Patroni).PatchConfig(ctx, patch)
	if err != nil && !errors.Is(err, patroni.ErrConflict) { // after a conflict, the next pass retries
		return fmt.Errorf("change dynamic configuration: %w", err)
	}
	return nil
}

// dynamicPatch returns this node's changes to Patroni's dynamic configuration. Normally only the leader makes any. Without a
// leader, every node patches PostgreSQL's parameters, since a bad value may prevent startup everywhere, but no setting that
// affects the election.
func dynamicPatch(w node.World, self string, cfg patroni.Config, lost []cluster.Member) map[string]any {
	switch {
	case w.View.Config == nil: // not created yet
	case w.View.Leader == self:
		patch := patroni.DynamicPatch(w.View.Config, cfg, obsoleteSlots(w, lost)...)
		return w.View.KeepAsyncTimelines(patroni.RecordSizing(patch, w.View.Config, cfg))
	case w.View.Leader == "":
		return patroni.SharedPatch(w.View.Config, cfg.Postgres)
	}
	return nil
}

// obsoleteSlots returns the slots of former members, which still retain WAL. lost lists the members that a quorum recovery
// dropped. All other non-member slots belong to the operator.
func obsoleteSlots(w node.World, lost []cluster.Member) []string {
	slots, _ := w.View.Config["slots"].(map[string]any)
	former := w.FormerSlots(lost)
	var obsolete []string
	for name, v := range slots {
		// Match only the form that pgha writes; an operator's slot may have more keys.
		if slot, ok := v.(map[string]any); ok && len(slot) == 1 && slot["type"] == "physical" && former[name] {
			obsolete = append(obsolete, name)
		}
	}
	slices.Sort(obsolete)
	return obsolete
}

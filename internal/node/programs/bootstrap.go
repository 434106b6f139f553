package programs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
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

// pendingFile marks a bootstrap that has begun: only with it may a data
// directory that looks like a database be taken for a half-made one.
func (ps *Programs) pendingFile() string { return filepath.Join(ps.n.Paths.Lib, "bootstrap-pending") }

// beforePatroni runs before each start of Patroni, restarts included.
func (ps *Programs) beforePatroni(ctx context.Context) error {
	ps.n.ProblemContext(ctx, api.CodeAlterSystem, ps.cleanAutoConf()) // a disk that is full must not keep it from starting
	if !ps.n.State.IsBootstrapNode || ps.n.State.Adopted != "" {
		return nil
	}
	w, err := ps.host.Observe(ctx)
	if err != nil {
		return err
	}
	if !w.ViewFresh {
		return errors.New("the cluster's state cannot be read yet")
	}
	return ps.repairBootstrap(ctx, w)
}

// repairBootstrap undoes a bootstrap that was cut off, for instance because
// the host lost power during initdb. Patroni's own marker has no lease, so
// every node would wait for it for ever.
func (ps *Programs) repairBootstrap(ctx context.Context, w node.World) error {
	info, err := patroni.InspectDataDir(ps.n.Config.Postgres.DataDir)
	if err != nil {
		return err
	}
	_, err = os.Stat(ps.pendingFile())
	pending := err == nil
	act, why := patroni.DecideBootstrapRepair(patroni.BootstrapObservation{
		Initialized: w.View.Initialized, SystemID: w.View.SystemID, Leader: w.View.Leader,
		BootstrapNode: true, Pending: pending, DataDir: info.State, PostgresRunning: info.Running,
	})
	switch act {
	case patroni.BootstrapRefuse, patroni.BootstrapWait:
		return fmt.Errorf("start Patroni: %s", why)
	case patroni.BootstrapStopPostgres:
		ps.n.Log.Warn("stopping the PostgreSQL of a half-made bootstrap", "why", why)
		if err := ps.StopPostgres(ctx); err != nil {
			return err
		}
		return ps.repairBootstrap(ctx, w)
	case patroni.BootstrapRepair:
		if err := ps.undoBootstrap(ctx, w, info.State); err != nil {
			return err
		}
		ps.n.Log.Warn("a half-made bootstrap was undone", "why", why)
	}
	if w.View.SystemID == "" && !pending {
		return fsx.WriteFile(ps.pendingFile(), []byte(time.Now().UTC().Format(time.RFC3339)+"\n"), 0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	if w.View.SystemID != "" {
		return ps.bootstrapDone()
	}
	return nil
}

// endUnfinishedBootstrap ends a Patroni that a dead daemon has left in the
// middle of a bootstrap. It has lost etcd on the way and would neither finish
// nor give up; the next start of Patroni undoes what it has begun. SIGKILL,
// because there is nothing worth a shutdown.
func (ps *Programs) endUnfinishedBootstrap(ctx context.Context) error {
	if _, err := os.Stat(ps.pendingFile()); err != nil {
		return nil // none was begun
	}
	pid, err := supervisor.Lookup(ps.n.Paths.Run, "patroni")
	if err != nil || pid == 0 {
		return err
	}
	ps.n.Log.Warn("ending the Patroni of an unfinished bootstrap", "pid", pid)
	// With its process group: an initdb that lives on would remove the directory
	// that the next one makes. PostgreSQL is in none of Patroni's groups.
	return supervisor.Terminate(ctx, -pid, syscall.SIGKILL, 10*time.Second)
}

// bootstrapDone forgets that a bootstrap was under way.
func (ps *Programs) bootstrapDone() error {
	if err := os.Remove(ps.pendingFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove bootstrap marker: %w", err)
	}
	ps.n.Problem(api.CodeBootstrap, nil)
	return nil
}

func (ps *Programs) undoBootstrap(ctx context.Context, w node.World, dir patroni.DataDirState) error {
	if dir != patroni.DataDirEmpty {
		to, err := patroni.MoveAside(ps.n.Config.Postgres.DataDir)
		if err != nil {
			return err
		}
		ps.n.Log.Warn("the half-made data directory was moved aside", "to", to)
	}
	if !w.View.Initialized {
		return nil
	}
	c, err := ps.n.Etcd()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	key := patroni.Prefix(ps.n.Config.Cluster) + patroni.KeyInitialize
	_, err = c.Txn(ctx).
		If(clientv3.Compare(clientv3.Value(key), "=", "")).
		Then(clientv3.OpDelete(key)).Commit()
	if err != nil {
		return fmt.Errorf("delete the marker of the half-made bootstrap: %w", err)
	}
	return nil
}

// prepareAdopted gives Patroni what it otherwise learns from its own
// bootstrap: the dynamic configuration of a cluster that it did not make.
func (ps *Programs) prepareAdopted(ctx context.Context, w node.World, cfg patroni.Config) error {
	if ps.n.State.Adopted == "" || w.View.Config != nil {
		return nil
	}
	value, err := json.Marshal(patroni.BootstrapDynamic(cfg))
	if err != nil {
		return fmt.Errorf("encode dynamic configuration: %w", err)
	}
	c, err := ps.n.Etcd()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	key := patroni.Prefix(ps.n.Config.Cluster) + patroni.KeyConfig
	_, err = c.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, string(value))).Commit()
	if err != nil {
		return fmt.Errorf("write dynamic configuration: %w", err)
	}
	return nil
}

// dynamicConfig keeps what must be the same on all nodes, such as the slots of
// the members, as the roster asks for.
func (ps *Programs) dynamicConfig(ctx context.Context, w node.World, cfg patroni.Config) error {
	if !w.ViewFresh {
		return nil
	}
	if w.View.SystemID != "" && w.View.Leader == ps.n.Config.Name {
		if err := ps.bootstrapDone(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	patch := dynamicPatch(w, ps.n.Config.Name, cfg, ps.host.Lost())
	if len(patch) == 0 {
		return nil
	}
	err := ps.n.PatroniAt(w, ps.n.Config.Address, ps.n.Config.Ports.Patroni).PatchConfig(ctx, patch)
	if err != nil && !errors.Is(err, patroni.ErrConflict) { // another node was first: the next round looks again
		return fmt.Errorf("change dynamic configuration: %w", err)
	}
	return nil
}

// dynamicPatch is what a node has to change in Patroni's configuration. The leader's does
// it. While there is none, each sees to PostgreSQL's parameters, and to nothing that says
// who may lead: with one of them PostgreSQL may not start anywhere.
func dynamicPatch(w node.World, self string, cfg patroni.Config, lost []cluster.Member) map[string]any {
	switch {
	case w.View.Config == nil: // not made yet
	case w.View.Leader == self:
		return w.View.KeepAsyncTimelines(patroni.DynamicPatch(w.View.Config, cfg, goneSlots(w, lost)...))
	case w.View.Leader == "":
		return patroni.SharedPatch(w.View.Config, cfg.Postgres)
	}
	return nil
}

// goneSlots names the slots of former members that still hold WAL back; lost are
// those that a recovery of the quorum left behind. Any other slot that no member has
// is the operator's.
func goneSlots(w node.World, lost []cluster.Member) []string {
	slots, _ := w.View.Config["slots"].(map[string]any)
	former := w.FormerSlots(lost)
	var gone []string
	for name, v := range slots {
		// Only slots as pgha makes them; an operator's own may carry more.
		if slot, ok := v.(map[string]any); ok && len(slot) == 1 && slot["type"] == "physical" && former[name] {
			gone = append(gone, name)
		}
	}
	slices.Sort(gone)
	return gone
}

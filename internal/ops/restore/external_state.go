package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/restore/external"
	"pgha/internal/pg/patroni"
)

// reconcileExternal saves the unlogged rows of former data, and then applies [external.State.Reconcile].
func (s *scratchServer) reconcileExternal(ctx context.Context) ([]string, error) {
	saved, err := s.exportUnlogged(ctx)
	if err != nil {
		return nil, err
	}
	notes, err := s.external.Reconcile(ctx, s.connect)
	if err != nil || s.external.Staging {
		return notes, err
	}
	return append(saved, notes...), nil
}

// captureExternalState describes an in-place restore or its undo. Call it before the present data is moved or overwritten.
func (m *Manager) captureExternalState(op operation) external.State {
	state := external.State{Rewound: op.rewinds(), Slots: external.SlotsOnDisk(m.n.Config.Postgres.DataDir)}
	// The present data may be damaged, so Patroni's list counts too. But an undo must keep
	// the slots in the former data, which that list still has shortly after the restore.
	if !op.Undo || op.FromRepo {
		state.Slots = append(state.Slots, external.DeclaredSlots(m.n.World().View.Config)...)
	}
	return state
}

// rewinds reports whether the result can lack commits of the present data.
func (op operation) rewinds() bool { return op.Undo || !op.Target.IsLatest() }

// UseSavedState loads the earlier restores and the logical slots from the cluster's saved etcd keys. Call it before
// [FreshHost.FindSource].
func (h *FreshHost) UseSavedState(ctx context.Context, keys *cluster.Reader, clusterName string) {
	var restores restoreState
	_, _, _ = keys.Value(ctx, KeyState, &restores) // without them, the archive alone decides the timeline
	h.forks = restores.Forks
	_, _, _ = keys.Value(ctx, integrity.KeyEvidence, &h.evidence) // the archive of an earlier major version lacks later evidence
	var config map[string]any
	if text, err := keys.Bytes(ctx, patroni.Prefix(clusterName)+patroni.KeyConfig); err == nil {
		_ = json.Unmarshal(text, &config) // without names, the plan warns of slots in general
	}
	h.external.Slots = external.DeclaredSlots(config)
}

// inPlaceLosses returns the plan lines for the state that an in-place restore or an undo does not bring back.
func (m *Manager) inPlaceLosses(ctx context.Context, pre preflight) []string {
	if pre.step != stepBegin {
		return nil
	}
	return pre.next.losses(external.PrimaryInventory(ctx, m.n, pre.leader), unloggedExportDir(m.asidePath(pre.next)))
}

func (op operation) losses(inv external.Inventory, exportDir string) []string {
	if op.Undo && !op.FromRepo {
		return inv.UndoLosses(op.Node, exportDir)
	}
	return inv.InPlaceLosses(op.rewinds())
}

// Losses returns the plan lines for the state that is not restored. Call [FreshHost.UseSavedState] first.
func (h FreshHost) Losses() []string { return external.FreshHostLosses(h.Clone, h.external.Slots) }

// disableStagingJobs removes the job libraries from each level of a staging copy's configuration, so that resetting one
// level does not enable them again. It appends an override, because included files can be outside the data directory.
func (w Workspace) disableStagingJobs(ctx context.Context) error {
	if !w.external.Staging {
		return nil
	}
	const setting = "shared_preload_libraries"
	for _, name := range []string{api.WhereInitdb, "postgresql.conf", patroni.AutoConf} {
		path := filepath.Join(w.dataDir(), name)
		conf, err := fsx.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("disable scheduled jobs: %w", err)
		}
		// With the real data directory, postgresql.auto.conf would hide the value in this file.
		value, err := w.runTool(ctx, "postgres", "-C", setting, "-D", "/", "-c", "data_directory=/", "-c", "config_file="+path)
		if err != nil {
			return fmt.Errorf("disable scheduled jobs: %w", err)
		}
		if strings.TrimSpace(value) == "" {
			continue
		}
		conf = fmt.Appendf(conf, "\n%s = '%s'\n", setting, strings.NewReplacer(`\`, `\\`, "'", "''").Replace(stripJobLibraries(value)))
		if err := fsx.WriteFile(path, conf, 0o600, w.UID, w.GID); err != nil {
			return fmt.Errorf("disable scheduled jobs: %w", err)
		}
	}
	return nil
}

package restore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io/fs"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// captureExternalState describes an in-place restore or its undo. Call it before the present data is moved or overwritten.
func (r *Manager) captureExternalState(op operation) externalState {
	state := externalState{rewound: op.rewinds(), slots: logicalSlotsOnDisk(r.n.Config.Postgres.DataDir)}
	// The present data may be damaged, so Patroni's list counts too. But an undo must keep
	// the slots in the former data, which that list still has shortly after the restore.
	if !op.Undo || op.FromRepo {
		state.slots = append(state.slots, declaredLogicalSlots(r.n.World().View.Config)...)
	}
	return state
}

// rewinds reports whether the result can lack commits of the present data.
func (op operation) rewinds() bool { return op.Undo || op.Target != Target{} }

// UseSavedState loads the earlier restores and the logical slots from the cluster's saved etcd keys. Call it before
// [FreshHost.FindSource].
func (h *FreshHost) UseSavedState(ctx context.Context, keys *cluster.Reader, clusterName string) {
	var restores restoreState
	_, _, _ = keys.Value(ctx, KeyState, &restores) // without them, the archive alone decides the timeline
	h.forks = restores.Forks
	var config map[string]any
	if text, err := keys.Bytes(ctx, patroni.Prefix(clusterName)+patroni.KeyConfig); err == nil {
		_ = json.Unmarshal(text, &config) // without names, the plan warns of slots in general
	}
	h.external.slots = declaredLogicalSlots(config)
}

func declaredLogicalSlots(patroniConfig map[string]any) (names []string) {
	declared, _ := patroniConfig["slots"].(map[string]any)
	for name, value := range declared {
		if slot, _ := value.(map[string]any); slot["type"] == "logical" {
			names = append(names, name)
		}
	}
	return names
}

// logicalSlotsOnDisk lists the persistent logical slots of a data directory. It skips unreadable files:
// damage must not prevent a restore.
func logicalSlotsOnDisk(data string) (names []string) {
	// Offsets in PostgreSQL's ReplicationSlotOnDisk. A physical slot has database 0, and RS_PERSISTENT is 0.
	const database, persistency = 80, 84
	root, err := fsx.OpenRoot(data)
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	files, _ := fs.Glob(root.FS(), "pg_replslot/*/state") // the pattern is valid
	for _, file := range files {
		state, err := fsx.ReadFile(filepath.Join(data, file))
		if err != nil || len(state) < persistency+4 {
			continue
		}
		if binary.NativeEndian.Uint32(state[database:]) != 0 && binary.NativeEndian.Uint32(state[persistency:]) == 0 {
			names = append(names, filepath.Base(filepath.Dir(file)))
		}
	}
	return names
}

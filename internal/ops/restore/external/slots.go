package external

import (
	"encoding/binary"
	"io/fs"
	"path/filepath"

	"pgha/internal/base/fsx"
)

// DeclaredSlots lists the logical slots in Patroni's dynamic configuration.
func DeclaredSlots(patroniConfig map[string]any) (names []string) {
	declared, _ := patroniConfig["slots"].(map[string]any)
	for name, value := range declared {
		if slot, _ := value.(map[string]any); slot["type"] == "logical" {
			names = append(names, name)
		}
	}
	return names
}

// SlotsOnDisk lists the persistent logical slots of a data directory. It skips unreadable files:
// damage must not prevent a restore.
func SlotsOnDisk(data string) (names []string) {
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

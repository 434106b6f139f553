package patroni

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
)

// newCompleteDataDir has one file of each part that findLackingPart requires.
func newCompleteDataDir(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "data")
	control := binary.NativeEndian.AppendUint64(nil, 7400000000000000000)
	const version, catalogVersion, shutDown = 1700, 202406281, 1
	for _, field := range []uint32{version, catalogVersion, shutDown} {
		control = binary.NativeEndian.AppendUint32(control, field)
	}
	for _, name := range []string{"PG_VERSION", "base/5/PG_VERSION", "base/5/1259", "global/pg_filenode.map", "pg_xact/0000",
		"pg_multixact/offsets/0000", "pg_multixact/members/0000", "pg_wal/000000010000000000000001", "pg_wal/00000002.history"} {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte("17\n"), 0o600))
	}
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "global", "pg_control"), control, 0o600))
	return dir
}

func TestInspectionFindsLackingPart(t *testing.T) {
	const segment = "pg_wal/000000010000000000000001"
	for _, c := range []struct {
		deleted   []string
		isStandby bool
		lacks     string
		isHeld    bool
	}{
		{nil, false, "", false},
		{[]string{"base"}, true, "base", true},
		{[]string{"base/5/PG_VERSION"}, false, "base", true}, // as after a recovery without base
		{[]string{"pg_xact/0000"}, false, "pg_xact", true},
		{[]string{"pg_multixact"}, false, "pg_multixact/offsets", true},
		{[]string{"global/pg_filenode.map"}, false, "global/pg_filenode.map", true},
		{[]string{"global"}, false, "global/pg_control", false},
		{[]string{"PG_VERSION"}, false, "PG_VERSION", false},
		{[]string{"pg_wal"}, false, PartWAL, true},
		{[]string{segment}, false, PartWAL, true},
		{[]string{segment}, true, PartWAL, false},
		{[]string{segment, "base"}, true, "base", true},
		{[]string{"base", "global", "pg_wal"}, false, "", false},
	} {
		dir := newCompleteDataDir(t)
		for _, name := range c.deleted {
			must.Succeed(t, os.RemoveAll(filepath.Join(dir, name)))
		}
		if c.isStandby {
			must.Succeed(t, os.WriteFile(filepath.Join(dir, "standby.signal"), nil, 0o600))
		}
		if info, err := InspectDataDir(dir); err != nil || info.Lacks != c.lacks || info.StartDoesHarm() != c.isHeld {
			t.Errorf("without %v: %+v, %v", c.deleted, info, err)
		}
	}
}

func TestEmptyWALFilesAreLost(t *testing.T) {
	dir := newCompleteDataDir(t)
	must.Succeed(t, os.Truncate(filepath.Join(dir, "pg_wal/000000010000000000000001"), 0))
	if info, err := InspectDataDir(dir); err != nil || info.Lacks != PartWAL {
		t.Errorf("%+v, %v", info, err)
	}
}

func TestUnfinishedDataIsNotBroken(t *testing.T) {
	dir := newCompleteDataDir(t)
	must.Succeed(t, MarkUnfinished(dir, OperationRestore))
	must.Succeed(t, os.RemoveAll(filepath.Join(dir, "base")))
	if info, err := InspectDataDir(dir); err != nil || info.Lacks != "" {
		t.Errorf("%+v, %v", info, err)
	}
}

package pgdata

import (
	"encoding/binary"
	"errors"
	"os"
	"strings"
	"testing"
)

// writeControl writes a control file whose checkpoint is at the given position of timeline 0.
func writeControl(t *testing.T, dir string, version uint32, checkpoint uint64) {
	t.Helper()
	control := make([]byte, 8192)
	binary.NativeEndian.PutUint32(control[8:], version)
	binary.NativeEndian.PutUint64(control[32:], checkpoint)
	binary.NativeEndian.PutUint64(control[40:], checkpoint)
	if err := errors.Join(os.MkdirAll(dir+"/global", 0o700), os.WriteFile(dir+"/global/pg_control", control, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestFollowsPageHeader(t *testing.T) {
	for lsn, want := range map[uint64]bool{
		0: false, 0x31000000: false, 0x31000018: false, 0x31000028: true, 0x31000030: false, 0x31002018: true, 0x31002028: false,
	} {
		if got := followsPageHeader(lsn, 16<<20); got != want {
			t.Errorf("%X: got %t", lsn, got)
		}
	}
}

func TestChecksNeedKnownControlFile(t *testing.T) {
	dir := t.TempDir()
	expect := func(want string) {
		t.Helper()
		if err := CheckRecoverable(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	expect("read pg_control")
	for version, known := range map[uint32]bool{0: false, 1201: false, 1300: true, 1500: false, 1700: true, 1800: true, 1900: false} {
		writeControl(t, dir, version, 1000)
		if got := WALReaches(dir, 0, 1000); got != known {
			t.Errorf("version %d: the WAL reaches the checkpoint: %t", version, got)
		}
		if known {
			expect("lacks the last checkpoint")
		} else {
			expect("unknown version")
		}
	}
	if err := os.Truncate(dir+"/global/pg_control", 100); err != nil {
		t.Fatal(err)
	}
	expect("truncated")
}

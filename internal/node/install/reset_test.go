package install

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestMoveWithin: a disk that is mounted cannot be moved, but what is on it.
func TestMoveWithin(t *testing.T) {
	aside, disk := t.TempDir()+"/reset-2", t.TempDir()
	for _, name := range []string{aside + "/state.json", disk + "/15/data/PG_VERSION", disk + "/lost+found/x", disk + "/reset-1/x"} {
		write(t, name, "x")
	}
	for range 2 { // also after half of it
		if err := moveWithin(disk, aside); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{aside + "/" + filepath.Base(disk) + "/15/data/PG_VERSION", disk + "/lost+found/x", disk + "/reset-1/x"} {
		if _, err := os.Stat(name); err != nil {
			t.Error(err)
		}
	}
	if d := cmp.Diff([]string{aside, disk + "/reset-2"}, MovedTo(aside)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestCopyAway(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/from", "text")
	if err := copyAway(dir+"/from", dir+"/to"); err != nil {
		t.Fatal(err)
	}
	if data, err := os.ReadFile(dir + "/to"); err != nil || string(data) != "text" {
		t.Errorf("copy is %q, %v", data, err)
	}
	if _, err := os.Stat(dir + "/from"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the original is left: %v", err)
	}
	if err := copyAway(dir+"/from", dir+"/to"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

package install

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A mount point cannot be renamed, but its contents can.
func TestMoveAsideOnMount(t *testing.T) {
	aside, disk := t.TempDir()+"/reset-2", t.TempDir()
	for _, name := range []string{aside + "/state.json", disk + "/15/data/PG_VERSION", disk + "/lost+found/x", disk + "/reset-1/x"} {
		writeFile(t, name, "x")
	}
	for range 2 { // idempotent
		if err := moveAsideOnMount(disk, aside); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{aside + "/" + filepath.Base(disk) + "/15/data/PG_VERSION", disk + "/lost+found/x", disk + "/reset-1/x"} {
		if _, err := os.Stat(name); err != nil {
			t.Error(err)
		}
	}
	if d := cmp.Diff([]string{aside, disk + "/reset-2"}, SetAsideDirs(aside)); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestCopyAndRemove(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/from", "text")
	if err := copyAndRemove(dir+"/from", dir+"/to"); err != nil {
		t.Fatal(err)
	}
	if data, err := os.ReadFile(dir + "/to"); err != nil || string(data) != "text" {
		t.Errorf("copy is %q, %v", data, err)
	}
	if _, err := os.Stat(dir + "/from"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the original is left: %v", err)
	}
	if err := copyAndRemove(dir+"/from", dir+"/to"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func TestExchangeEtcdDirStaysOnLinkedDisk(t *testing.T) {
	disk, dir := t.TempDir(), filepath.Join(t.TempDir(), "etcd")
	files := fstest.MapFS{"member/db": {Data: []byte("old")}, "new/member/db": {Data: []byte("new")}, "new/id": {Data: []byte("id")}}
	if err := errors.Join(os.CopyFS(disk, files), os.Symlink(disk, dir)); err != nil {
		t.Fatal(err)
	}
	if err := exchangeEtcdDir(filepath.Join(dir, "new"), dir, filepath.Join(dir, "old")); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"member/db": "new", "id": "id", "old/member/db": "old"} {
		if got, err := os.ReadFile(filepath.Join(disk, path)); string(got) != want {
			t.Errorf("%s has %q (%v), want %q", path, got, err, want)
		}
	}
}

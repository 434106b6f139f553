package pgtool

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestDirSize(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	err := errors.Join(os.Mkdir(dir+"/old-1", 0o700), os.WriteFile(dir+"/old-1/a", []byte("12345"), 0o600),
		os.WriteFile(dir+"/b", []byte("123"), 0o600), os.Symlink(dir+"/old-1", dir+"/inner"), os.Symlink(dir, link))
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]int64{dir: 3, link: 3, dir + "/old-1": 5, dir + "/missing": 0} {
		if got, err := DirSize(path, "old-"); got != want || err != nil {
			t.Errorf("%s: got %d, %v; want %d", path, got, err, want)
		}
	}
}

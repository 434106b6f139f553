//go:build integration || full

package fsx

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestMakeDir(t *testing.T) {
	dir := t.TempDir() + "/a/b"
	for _, mode := range []fs.FileMode{0o700, 0o711} {
		if err := MakeDir(dir, mode, 1, 2); err != nil {
			t.Fatal(err)
		}
		if st, err := os.Stat(dir); err != nil || st.Mode().Perm() != mode {
			t.Errorf("mode is %v, %v, want %v", st.Mode(), err, mode)
		}
	}
	write(t, filepath.Dir(dir)+"/file", "")
	if err := MakeDir(filepath.Dir(dir)+"/file/c", 0o700, KeepOwner, KeepOwner); err == nil {
		t.Error("a directory was made below a file")
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

//go:build integration || full

package install

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestEnsureBinary(t *testing.T) {
	dir := t.TempDir() // below /tmp
	bin, dest := filepath.Join(dir, "pgha"), filepath.Join(dir, "usr/local/bin/pgha")
	if err := os.WriteFile(bin, []byte("program"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, copied := range []bool{true, false} {
		got, gotCopied, err := ensureBinaryAt(bin, dest)
		if err != nil || got != dest || gotCopied != copied {
			t.Errorf("%s, copied %v, %v", got, gotCopied, err)
		}
	}
	st, err := os.Stat(dest)
	if err != nil || st.Mode().Perm() != 0o755 {
		t.Errorf("the copy: %v, %v", st, err)
	}
	// Simulate the ownership that scp and mv leave.
	if err := errors.Join(os.Chown(dest, 1000, 1000), os.Chmod(dest, 0o775)); err != nil {
		t.Fatal(err)
	}
	if got, gotCopied, err := ensureBinaryAt(dest, dest); got != dest || gotCopied || err != nil {
		t.Errorf("%s, copied %v, %v", got, gotCopied, err)
	}
	if st, err = os.Stat(dest); err != nil || st.Mode().Perm() != 0o755 || st.Sys().(*syscall.Stat_t).Uid != 0 {
		t.Errorf("a program that stays: %v, %+v", err, st)
	}
	for _, permanent := range []string{"/usr/bin/pgha", "/opt/pgha/pgha", "/tmpfiles/pgha"} {
		if got, gotCopied, err := ensureBinaryAt(permanent, dest); got != permanent || gotCopied || err != nil {
			t.Errorf("%s becomes %s, %v, %v", permanent, got, gotCopied, err)
		}
	}
}

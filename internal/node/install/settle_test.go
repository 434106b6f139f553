//go:build integration || full

package install

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestSettle(t *testing.T) {
	dir := t.TempDir() // below /tmp
	bin, to := filepath.Join(dir, "pgha"), filepath.Join(dir, "usr/local/bin/pgha")
	if err := os.WriteFile(bin, []byte("program"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, copied := range []bool{true, false} {
		got, did, err := settleAt(bin, to)
		if err != nil || got != to || did != copied {
			t.Errorf("%s, copied %v, %v", got, did, err)
		}
	}
	st, err := os.Stat(to)
	if err != nil || st.Mode().Perm() != 0o755 {
		t.Errorf("the copy: %v, %v", st, err)
	}
	// With the owner that scp and mv have left.
	if err := errors.Join(os.Chown(to, 1000, 1000), os.Chmod(to, 0o775)); err != nil {
		t.Fatal(err)
	}
	if got, did, err := settleAt(to, to); got != to || did || err != nil {
		t.Errorf("%s, copied %v, %v", got, did, err)
	}
	if st, err = os.Stat(to); err != nil || st.Mode().Perm() != 0o755 || st.Sys().(*syscall.Stat_t).Uid != 0 {
		t.Errorf("a program that stays: %v, %+v", err, st)
	}
	for _, stays := range []string{"/usr/bin/pgha", "/opt/pgha/pgha", "/tmpfiles/pgha"} {
		if got, did, err := settleAt(stays, to); got != stays || did || err != nil {
			t.Errorf("%s becomes %s, %v, %v", stays, got, did, err)
		}
	}
}

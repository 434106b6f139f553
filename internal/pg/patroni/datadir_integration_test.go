//go:build integration || full

package patroni

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgha/internal/base/host"
	"pgha/tests/kit/must"
)

// TestDataDir inspects a data directory from a real initdb, before and after corrupting it.
func TestDataDir(t *testing.T) {
	l := &testEnv{}
	for major := newestPostgres; major >= oldestPostgres && l.pgBin == ""; major-- {
		if path := fmt.Sprintf("/usr/lib/postgresql/%d/bin", major); fileExists(path + "/initdb") {
			l.pgBin, l.pgMajor = path, major
		}
	}
	parent, err := os.MkdirTemp("", "pghadd")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(parent)) })
	cred, err := host.Credential(OSUser)
	must.Succeed(t, err)
	must.Succeed(t, os.Chown(parent, int(cred.Uid), int(cred.Gid)))
	dir := filepath.Join(parent, "pg")

	inspect := func(want DataDirState) DataDirInfo {
		t.Helper()
		info, err := InspectDataDir(dir)
		must.Succeed(t, err)
		if info.State != want {
			t.Errorf("state %v, want %v", info.State, want)
		}
		return info
	}
	inspect(DataDirEmpty)

	cmd := exec.Command(l.pgBin+"/initdb", "-D", dir, "--no-sync", "--auth=peer")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &cred}
	cmd.Dir = "/"
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v: %s", err, out)
	}
	info := inspect(DataDirValid)
	if out, err := exec.Command(l.pgBin+"/pg_controldata", "-D", dir).Output(); err != nil ||
		info.SystemID == "" || !strings.Contains(string(out), info.SystemID) {
		t.Errorf("system identifier %q, pg_controldata says %s, %v", info.SystemID, out, err)
	}
	if info.Major != l.pgMajor || !info.CleanShutdown || info.Running || info.Standby ||
		!info.HasConfig || info.HasTablespaces || info.UID != int(cred.Uid) {
		t.Errorf("after initdb: %+v", info)
	}

	checkStartable(t, dir)

	must.Succeed(t, os.WriteFile(dir+"/standby.signal", nil, 0o600))
	must.Succeed(t, os.Symlink("/nonexistent", dir+"/pg_tblspc/16384"))
	// A live PID with a different working directory.
	must.Succeed(t, os.WriteFile(dir+"/postmaster.pid", fmt.Appendf(nil, "%d\n%s\n", os.Getpid(), dir), 0o600))
	if info := inspect(DataDirValid); !info.Standby || !info.HasTablespaces || info.Running {
		t.Errorf("as a standby with a stale pid: %+v", info)
	}

	control := dir + "/global/pg_control"
	data, err := os.ReadFile(control)
	must.Succeed(t, err)
	for _, content := range [][]byte{data[:7], nil, make([]byte, len(data))} {
		must.Succeed(t, os.WriteFile(control, content, 0o600))
		inspect(DataDirPartial)
	}
	must.Succeed(t, os.Remove(control))
	inspect(DataDirPartial)
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// TestEmptyDataDir checks that external data is deleted too and that the directories remain.
func TestEmptyDataDir(t *testing.T) {
	root := t.TempDir()
	dir, tablespace, wal, other := root+"/data", root+"/space", root+"/wal", root+"/other"
	for _, d := range []string{dir + "/global", dir + "/pg_tblspc", dir + "/base/1",
		tablespace + "/PG_15_202209061/5", wal + "/archive_status", other} {
		must.Succeed(t, os.MkdirAll(d, 0o700))
	}
	files := []string{dir + "/global/pg_control", dir + "/PG_VERSION", dir + "/base/1/2",
		tablespace + "/PG_15_202209061/5/6", wal + "/000000010000000000000001", other + "/file"}
	for _, f := range files {
		must.Succeed(t, os.WriteFile(f, nil, 0o600))
	}
	must.Succeed(t, os.Symlink(tablespace, dir+"/pg_tblspc/16384"))
	must.Succeed(t, os.Symlink(root+"/gone", dir+"/pg_tblspc/16385"))
	must.Succeed(t, os.Symlink(other, dir+"/base/link"))
	must.Succeed(t, os.Symlink(wal, dir+"/pg_wal"))

	must.Succeed(t, os.Chown(tablespace, 12345, -1))
	if err := EmptyDataDir(dir); err == nil || !strings.Contains(err.Error(), "a different owner") {
		t.Errorf("a link to what is another's: %v", err)
	}
	for _, f := range files {
		if !fileExists(f) {
			t.Errorf("%s was deleted all the same", f)
		}
	}
	must.Succeed(t, os.Chown(tablespace, os.Getuid(), -1))
	for range 2 {
		must.Succeed(t, EmptyDataDir(dir))
		for _, d := range []string{dir, tablespace, wal} {
			if left, err := os.ReadDir(d); err != nil || len(left) > 0 {
				t.Errorf("%s has %v, %v", d, left, err)
			}
		}
	}
	if !fileExists(other + "/file") {
		t.Error("what a link in the data leads to was deleted")
	}
}

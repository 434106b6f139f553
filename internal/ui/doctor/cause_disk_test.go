package doctor

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/tests/kit/must"
)

func TestOnlyForeignFilesAreOffered(t *testing.T) {
	p, cfg := config.DefaultPaths(), config.Default()
	cfg.Postgres.DataDir = p.Lib + "/postgres/17/data"
	data := cfg.Postgres.DataDir
	for path, want := range map[string]bool{ // a directory ends with a slash
		"/var/": false, "/var/lib/": false, "/var/tmp/dump.sql": false, "/var/log/app.log": false, p.Lib + "/dump.sql": false,
		data + "/": false, data + "/core": false, data + "/base/": true, data + "/pg_wal/": true, data + ".aside-1/": true,
		p.Etcd() + "/": true, p.Backup() + "/": true, p.Lib + "/reset-1/": true,
		"/usr/": true, "/var/lib/mysql/": true, "/swapfile": true, "/srv/fast/PG_17_202406281/": true,
		"/wal/000000010000000000000007.partial": true, "/dev/shm/PostgreSQL.17": true,
	} {
		if got := isNeeded(filepath.Clean(path), strings.HasSuffix(path, "/"), "/", cfg, p); got != want {
			t.Errorf("%s is needed: %t, want %t", path, got, want)
		}
	}
}

func TestFillerIsDeletedOnlyAfterConfirmation(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Setenv("PATH", fakeRunuser(t)+":"+os.Getenv("PATH"))
	}
	disk := t.TempDir()
	for name, size := range map[string]int{
		"old/PG_VERSION": 1, "old/large": 900_000, "repo/backup.info": 1, "repo/large": 900_000,
		"it's.sql": 500_000, "spool/a": 1, "spool/b": 1, "spool/c": 1, "spool/d": 1,
	} {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(disk, name)), 0o755))
		must.Succeed(t, os.WriteFile(filepath.Join(disk, name), []byte(strings.Repeat("x", size)), 0o644))
	}
	must.Succeed(t, os.Symlink("old/large", filepath.Join(disk, "link")))
	found := findFillers(t.Context(), disk, func(path string, isDir bool) bool {
		return isNeeded(path, isDir, disk, config.Default(), config.DefaultPaths())
	})
	for victim, cause := range map[string]error{"it's.sql": found.blameFile(disk, 1), "spool/a": found.blameDirectory(disk)} {
		_, command := remedy.Split(cause)
		for _, answer := range []string{"", "y\n"} {
			shell := exec.CommandContext(t.Context(), "sh", "-c", command)
			shell.Stdin = strings.NewReader(answer)
			out, _ := shell.CombinedOutput()
			if _, err := os.Stat(filepath.Join(disk, victim)); (err == nil) != (answer == "") {
				t.Errorf("%s, answered with %q: %v, %s", command, answer, err, out)
			}
		}
	}
}

// fakeRunuser returns the directory of a runuser that stays the same user, because only root may run the real one.
func fakeRunuser(t *testing.T) string {
	dir := t.TempDir()
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "runuser"), []byte("#!/bin/sh\nshift 3\nexec \"$@\"\n"), 0o755))
	return dir
}

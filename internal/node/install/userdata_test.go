package install

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestUserDatabases(t *testing.T) {
	for file, want := range map[string]string{
		"base/5/16383":         "",
		"base/5/t3_16390":      "", // a temporary table
		"base/pgsql_tmp/20000": "",
		"base/5/16384":         "5",
		"base/1/4000000000":    "1",
		"base/5/2613":          "5",
		"base/16388/1259":      "16388",

		"pg_tblspc/16400/PG_15_202209061/5/16401":    "5",
		"pg_tblspc/16400/PG_15_202209061/16402/1259": "16402",
	} {
		dir := fstest.MapFS{"base/1/1259": {}, "base/5/1259": {}, "base/5/2613": {}}
		dir[file] = &fstest.MapFile{Data: []byte("page")}
		if got, err := userDatabases(dir); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, %v; want %q", file, got, err, want)
		}
	}
}

func TestCheckNoUserData(t *testing.T) {
	const (
		debian = "0::/system.slice/system-postgresql.slice/postgresql@15-main.service\n"
		shell  = "0::/user.slice/session-1.scope\n"
		table  = "base/5/16384"
	)
	for _, tc := range []struct{ name, cgroup, cmdline, pid, file, adopt, want string }{
		{"Debian's unit", debian, "", "70", table, "", "postgresql@15-main.service"},
		{"Patroni's unit", "1:name=systemd:/system.slice/patroni.service\n0::/\n", "", "70", table, "", "systemctl stop patroni.service"},
		{"pg_ctlcluster in a shell", shell, "config_file=/etc/postgresql/15/main/postgresql.conf", "70", table, "", "pg_ctl stop"},
		{"Patroni in a shell", shell, "--cluster_name=old", "70", table, "", "pg_ctl stop"},
		{"another directory is adopted", debian, "", "70", table, "other", "holds user data"},
		{"unreadable data", debian, "", "70", "base", "", "may hold user data"},
		{"adopted through a link", debian, "", "70", table, "proc/70/cwd", ""},
		{"no user data", debian, "", "70", "base/5/1259", "", ""},
		{"unrelated unit", "0::/system.slice/wiki.service\n", "", "70", table, "", ""},
		{"container", debian, "", "1", table, "", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			root := t.TempDir()
			err := os.CopyFS(root, fstest.MapFS{
				"proc/70/comm": {Data: []byte("postgres\n")}, "proc/70/cgroup": {Data: []byte(tc.cgroup)},
				"proc/70/cmdline": {Data: []byte(tc.cmdline)}, "data/postmaster.pid": {Data: []byte(tc.pid + "\n")}, "data/" + tc.file: {},
			})
			if err := errors.Join(err, os.Symlink(root+"/data", root+"/proc/70/cwd")); err != nil {
				t.Fatal(err)
			}
			if tc.adopt != "" {
				tc.adopt = filepath.Join(root, tc.adopt)
			}
			err = checkNoUserData(t.Context(), root+"/proc", tc.adopt)
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

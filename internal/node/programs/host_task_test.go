package programs

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/systemd"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
)

func TestDatabaseDirs(t *testing.T) {
	root := t.TempDir()
	data := filepath.Join(root, "cluster", "main")
	wal, tablespace := filepath.Join(root, "wal", "main"), filepath.Join(root, "fast", "space")
	var errs []error
	for _, d := range []string{filepath.Join(data, "pg_tblspc"), wal, tablespace} {
		errs = append(errs, os.MkdirAll(d, 0o700))
	}
	link := filepath.Join(root, "link")
	errs = append(errs, os.Symlink(wal, filepath.Join(data, "pg_wal")),
		os.Symlink(tablespace, filepath.Join(data, "pg_tblspc", "16384")), os.Symlink(data, link))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string][]string{
		data:                        {filepath.Join(root, "cluster"), filepath.Join(root, "fast"), filepath.Join(root, "wal")},
		link:                        {root, filepath.Join(root, "cluster"), filepath.Join(root, "fast"), filepath.Join(root, "wal")},
		"/absent/main":              {"/absent"},
		"/absent":                   {"/absent"},
		"/var/lib/absent":           {"/var/lib/absent"},
		"/var/lib/absent/15/main/":  {"/var/lib/absent/15"},
		"/home/absent":              {"/home/absent"},
		"/var/lib/pgha-absent/data": {"/var/lib/pgha-absent"},
	} {
		if d := cmp.Diff(want, install.DatabaseDirs(dir)); d != "" {
			t.Errorf("%s (-want +got):\n%s", dir, d)
		}
	}
}

func TestBuildUnit(t *testing.T) {
	cfg := config.Default()
	cfg.Postgres.DataDir = "/pgdata/main"
	u := install.BuildUnit(config.DefaultPaths(), cfg, "/usr/local/bin/pgha")
	if u.Witness || u.LowPorts || !slices.Contains(u.Writable, "/pgdata") {
		t.Errorf("unit of a data node: %+v", u)
	}
	cfg.Role, cfg.Ports.API = cluster.RoleWitness, 443
	u = install.BuildUnit(config.DefaultPaths(), cfg, "/usr/local/bin/pgha")
	if !u.Witness || !u.LowPorts || slices.Contains(u.Writable, "/pgdata") {
		t.Errorf("unit of a witness: %+v", u)
	}
	if _, err := systemd.UnitText(u); err != nil {
		t.Error(err)
	}
}

func TestUnitMakesSymlinkTargetsWritable(t *testing.T) {
	root := t.TempDir()
	inRoot := func(name string) string { return filepath.Join(root, name) }
	p := config.Paths{Etc: inRoot("etc"), Lib: inRoot("lib"), Run: inRoot("run"), Log: inRoot("log")}
	var errs []error
	for _, d := range []string{"lib", "big/log", "big/etcd", "big/postgres", "big/space"} {
		errs = append(errs, os.MkdirAll(inRoot(d), 0o700))
	}
	errs = append(errs, os.Symlink(inRoot("big/log"), p.Log), os.Symlink("../big/etcd", p.Etcd()),
		os.Symlink(inRoot("big/postgres"), inRoot("lib/postgres")), os.Symlink(inRoot("big/space"), inRoot("space")))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	cfg := config.Default()
	cfg.Postgres.DataDir = install.DefaultDataDir(p, 15) // does not exist yet
	cfg.Sandbox.Writable = []string{inRoot("space"), "/data/fast"}
	got := install.BuildUnit(p, cfg, "/usr/local/bin/pgha").Writable
	slices.Sort(got)
	want := []string{"/data/fast", inRoot("big/etcd"), inRoot("big/log"), inRoot("big/log/postgres"), inRoot("big/postgres"),
		inRoot("big/postgres/15"), inRoot("big/space"), p.Etc, p.Lib, inRoot("lib/postgres/15"), p.Log, p.Run, inRoot("space")}
	slices.Sort(want)
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// If a disk were mounted late, PostgreSQL would recreate WAL and tablespaces below the empty mount point.
func TestUnitWaitsForDisks(t *testing.T) {
	root := t.TempDir()
	data, wal := filepath.Join(root, "main"), filepath.Join(root, "wal")
	link := filepath.Join(root, "link")
	err := errors.Join(os.MkdirAll(filepath.Join(data, "pg_tblspc"), 0o700), os.Mkdir(wal, 0o700), os.Symlink(wal, link),
		os.Symlink(link, filepath.Join(data, "pg_wal")), os.Symlink("/data2/fast", filepath.Join(data, "pg_tblspc", "16384")))
	if err != nil {
		t.Fatal(err)
	}
	cfg := config.Default()
	cfg.Postgres.DataDir = data
	got := install.BuildUnit(config.DefaultPaths(), cfg, "/usr/local/bin/pgha").Data
	if d := cmp.Diff([]string{config.DefaultPaths().Etcd(), data, "/data2/fast", wal}, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// Tablespace locations stay writable after their links are deleted.
func TestUnitPreservesWritablePaths(t *testing.T) {
	data, unit := filepath.Join(t.TempDir(), "cluster", "main"), filepath.Join(t.TempDir(), systemd.UnitName)
	link := filepath.Join(data, "pg_tblspc", "16384")
	if err := errors.Join(os.MkdirAll(filepath.Dir(link), 0o700), os.Symlink("/data/fast/space", link)); err != nil {
		t.Fatal(err)
	}
	cfg := config.Default()
	cfg.Postgres.DataDir = data
	rewrite := func() string {
		u := install.BuildUnit(config.DefaultPaths(), cfg, "/usr/local/bin/pgha")
		if err := preserveWritablePaths(&u, unit); err != nil {
			t.Fatal(err)
		}
		text, err := systemd.UnitText(u)
		if err == nil {
			err = os.WriteFile(unit, text, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	first := rewrite()
	if !strings.Contains(first, "ReadWritePaths=-/data/fast\n") {
		t.Errorf("no place of the table space in\n%s", first)
	}
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	// The unit does not wait for an unreferenced disk, which may have been removed.
	if d := cmp.Diff(strings.Replace(first, "RequiresMountsFor=/data/fast/space\n", "", 1), rewrite()); d != "" {
		t.Errorf("after the data is gone (-before +after):\n%s", d)
	}
	cfg.Sandbox.Writable = []string{"/data/more"}
	if next := rewrite(); !strings.Contains(next, "ReadWritePaths=-/data/more\n") ||
		!strings.Contains(next, "ReadWritePaths=-/data/fast\n") {
		t.Errorf("a path more:\n%s", next)
	}
}

func TestRunHostTaskRejectsInvalidArgs(t *testing.T) {
	for _, args := range [][]string{{""}, {"unit"}, {"packages"}, {"reboot", "now"}} {
		err := RunHostTask(t.Context(), config.DefaultPaths(), args[0], args[1:], io.Discard)
		if err == nil || !strings.Contains(err.Error(), "there is no task") {
			t.Errorf("%q: %v", args, err)
		}
	}
}

func TestSandboxConfigValidation(t *testing.T) {
	head := "cluster: main\nname: n1\nrole: data\naddress: 10.0.0.1\n"
	for text, want := range map[string]string{
		"": "", "sandbox:\n  children: on\n": "", "sandbox:\n  children: off\n": "",
		"sandbox:\n  children: some\n":                         `pgha.yml:6: key "sandbox.children": "some" is neither on nor off`,
		"sandbox:\n  child: off\n":                             `there is no such key`,
		"sandbox:\n  writable: [/data/ts, '/data/my space']\n": "", "sandbox:\n  writable: []\n": "",
		"sandbox:\n  writable: [/data, ts]\n":  `pgha.yml:6: key "sandbox.writable": "ts" is not a valid absolute directory path`,
		"sandbox:\n  writable: [/]\n":          `"/" is not a valid absolute directory path`,
		"sandbox:\n  writable: [\"/a\\nb\"]\n": `"/a\nb" is not a valid absolute directory path`,
		"sandbox:\n  writable: /data\n":        `key "sandbox.writable": string was used where sequence is expected`,
	} {
		_, err := config.Parse("pgha.yml", []byte(head+text))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestRunsOfOneHostTaskTakeTurns(t *testing.T) {
	m := newTestManager(t)
	m.deps.Foreground = true
	synctest.Test(t, func(t *testing.T) {
		run := func(task string) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return m.runOnHost(ctx, task)
		}
		const hasRun = "there is no task" // the result of these made-up tasks
		endTurn, err := m.awaitTurn(t.Context(), "first")
		must.Succeed(t, err)
		errtest.Check(t, "the same task", run("first"), context.DeadlineExceeded.Error())
		errtest.Check(t, "another task", run("second"), hasRun)
		time.AfterFunc(time.Second, endTurn)
		errtest.Check(t, "the same task, when the first run ends", run("first"), hasRun)
		errtest.Check(t, "the same task, after a failed run", run("first"), hasRun)
	})
}

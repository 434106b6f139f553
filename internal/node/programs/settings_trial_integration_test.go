//go:build integration || full

package programs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// installedPostgres returns the newest PostgreSQL on this host.
func installedPostgres(t *testing.T) host.PG {
	t.Helper()
	versions, err := host.PostgresBinDirs()
	if err != nil || len(versions) == 0 {
		t.Fatalf("PostgreSQL is not installed (%v)", err)
	}
	return versions[0]
}

// newTrialManager returns a Manager with the two database files that a trial reads.
func newTrialManager(t *testing.T) *Manager {
	t.Helper()
	o, err := install.LookupOwners(cluster.RoleData)
	if err != nil {
		t.Fatal(err)
	}
	ps, pg := newTestManager(t), installedPostgres(t)
	ps.n.Config.Postgres.BinDir = pg.BinDir
	p := ps.n.Paths
	// The PostgreSQL user needs access.
	if err := os.Chmod(filepath.Dir(filepath.Dir(p.Lib)), 0o711); err != nil {
		t.Fatal(err)
	}
	ps.deps.Owners, ps.n.Config.Postgres.DataDir = o, filepath.Join(p.Lib, "data")
	for _, d := range []string{p.PatroniDir(), filepath.Join(ps.n.Config.Postgres.DataDir, "global")} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	writeFile(t, filepath.Join(ps.n.Config.Postgres.DataDir, "PG_VERSION"), fmt.Sprintln(pg.Major))
	writeFile(t, filepath.Join(ps.n.Config.Postgres.DataDir, "global/pg_control"), "x")
	return ps
}

func TestTrialDir(t *testing.T) {
	ps := newTrialManager(t)
	dir, err := ps.createTrialDir()
	if err != nil {
		t.Fatal(err)
	}
	owner := func(path string) uint32 {
		st, err := os.Lstat(path)
		if err != nil {
			t.Fatal(err)
		}
		return st.Sys().(*syscall.Stat_t).Uid
	}
	if got := owner(dir); got != 0 {
		t.Errorf("the directory of the trial belongs to %d: root writes there again", got)
	}
	for _, name := range []string{"", "global", "PG_VERSION", "global/pg_control"} {
		if got := owner(filepath.Join(trialDataDir(dir), name)); got != ps.deps.Owners.Postgres.UID {
			t.Errorf("data/%s belongs to %d", name, got)
		}
	}

	// PostgreSQL can read a value there, and its errors are returned in full.
	try := func(value string) (string, error) {
		if err := ps.writeTrialFile(trialConfPath(dir),
			[]byte(patroni.ConfLine(patroni.Parameter{Name: "work_mem", Value: value}))); err != nil {
			t.Fatal(err)
		}
		return ps.showTrialParameter(context.Background(), dir, "work_mem")
	}
	if got, err := try("9MB"); got != "9216" && got != "9MB" || err != nil {
		t.Errorf("work_mem is %q, %v", got, err)
	}
	if _, err := try("9XB"); err == nil || !strings.Contains(err.Error(), `invalid value for parameter "work_mem": "9XB": Valid units`) {
		t.Errorf("a wrong unit: %v", err)
	}

	// This file is missing until a clone completes.
	if err := os.Remove(filepath.Join(ps.n.Config.Postgres.DataDir, "global/pg_control")); err != nil {
		t.Fatal(err)
	}
	var notReady notReadyError
	if _, err := ps.createTrialDir(); !errors.As(err, &notReady) {
		t.Errorf("a database that is not whole yet: %v", err)
	}
	if v := ps.trySettings(t.Context(), SettingsTrial{}); v.Untried == "" || v.Refusal != "" {
		t.Errorf("a node that has just started: %+v", v)
	}

	// Libraries that only sessions load are checked too.
	for major, line := range map[int]string{15: "session_preload_libraries = 'plpgsql, nosuch'",
		14: "shared_preload_libraries = 'nosuch'"} {
		if err := ps.writeTrialFile(trialConfPath(dir), []byte(line)); err != nil {
			t.Fatal(err)
		}
		if err := ps.checkPreloadLibraries(context.Background(), dir, major); err == nil ||
			!strings.Contains(err.Error(), `could not access file "nosuch"`) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// Errors are parsed, so lc_messages must not affect them.
func TestTrialErrorsAreInEnglish(t *testing.T) {
	ps := newTrialManager(t)
	dir, err := ps.createTrialDir()
	if err != nil {
		t.Fatal(err)
	}
	locales := filepath.Join(ps.n.Paths.Lib, "locales")
	if err := os.Mkdir(locales, 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("localedef", "-i", "de_DE", "-f", "UTF-8",
		filepath.Join(locales, "de_DE.utf8")).CombinedOutput(); err != nil {
		t.Fatalf("make a locale (package locales): %v: %s", err, out)
	}
	defer func(env []string) { supervisor.PlainEnv = env }(supervisor.PlainEnv)
	supervisor.PlainEnv = append(slices.Clone(supervisor.PlainEnv), "LOCPATH="+locales)
	if err := ps.writeTrialFile(trialConfPath(dir), []byte("lc_messages = 'de_DE.utf8'\n")); err != nil {
		t.Fatal(err)
	}
	if _, err := ps.showTrialParameter(t.Context(), dir, "extension.gone"); err == nil ||
		!strings.Contains(err.Error(), "unrecognized configuration parameter") {
		t.Errorf("a parameter that is not known: %v", err)
	}
	if got, err := ps.showTrialParameter(t.Context(), dir, "lc_messages"); got != "de_DE.utf8" || err != nil {
		t.Errorf("lc_messages is %q, %v", got, err)
	}
}

// newScriptedManager is like newTrialManager but can run full trials, with script as the postgres binary.
func newScriptedManager(t *testing.T, script string) *Manager {
	t.Helper()
	ps := newTrialManager(t)
	self := cluster.Member{Name: "n1", Role: cluster.RoleData, Addr: ps.n.Config.Address, Ports: ps.n.Config.Ports}
	ps.n.SetWorld(node.World{Members: []cluster.Member{self}, Secrets: &cluster.Secrets{PatroniREST: "x"}})
	ps.deps.EtcdAddr, ps.version, ps.n.PKI = "127.0.0.1:2379", patroni.Version{Major: 4}, install.PKIDir(ps.n.Paths, ps.deps.Owners)
	ps.n.Config.Postgres.BinDir = filepath.Join(ps.n.Paths.Lib, fmt.Sprint(installedPostgres(t).Major), "bin")
	path := filepath.Join(ps.n.Config.Postgres.BinDir, "postgres")
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o755)); err != nil {
		t.Fatal(err)
	}
	return ps
}

// Parameters are validated together, then read with one run each. The timeout grows with their number.
func TestTrialScalesToManyParameters(t *testing.T) {
	ps := newScriptedManager(t, `echo >>"${0%/*}/runs"; echo 8`)
	runs := filepath.Join(ps.n.Config.Postgres.BinDir, "runs")
	writeFile(t, runs, "")
	if err := os.Chown(runs, int(ps.deps.Owners.Postgres.UID), -1); err != nil {
		t.Fatal(err)
	}
	trial := SettingsTrial{Settings: cluster.Settings{Postgres: map[string]string{}}}
	for i := range 300 {
		name := fmt.Sprintf("app.p%d", i)
		trial.Settings.Postgres[name], trial.Names = "8", append(trial.Names, name)
	}
	if extra := trial.timeout() - (SettingsTrial{}).timeout(); extra < time.Minute {
		t.Errorf("300 parameters may take %s longer than none", extra)
	}
	values := map[string]string{}
	if err := ps.runTrial(t.Context(), trial, values); err != nil || len(values) != len(trial.Names) {
		t.Errorf("%d values, %v", len(values), err)
	}
	if lines, err := os.ReadFile(runs); err != nil || len(lines) > 310 {
		t.Errorf("PostgreSQL was started %d times, %v", len(lines), err)
	}
}

// The error concerns a single value, and a differently cased name in Patroni's configuration does not mask it.
func TestTrialReportsFirstInvalidValue(t *testing.T) {
	// Without a real database, PostgreSQL cannot compute its memory requirement.
	ps := newScriptedManager(t,
		`case "$*" in *"-C shared_memory_size"*) echo 8;; *) exec `+installedPostgres(t).BinDir+`/postgres "$@";; esac`)
	w := ps.n.World()
	w.View.Config = map[string]any{"postgresql": map[string]any{"parameters": map[string]any{"Work_Mem": "8MB"}}}
	ps.n.SetWorld(w)
	for _, c := range []struct {
		name string
		set  map[string]string
		want string
	}{
		{"nothing", map[string]string{"work_mem": "9MB", "app.x": "1"}, ""},
		{"two", map[string]string{"random_page_cost": "-4", "work_mem": "9XB"},
			`-4 is outside the valid range for parameter "random_page_cost" (0 .. 1.79769e+308)`},
		{"one that is set elsewhere too", map[string]string{"work_mem": "9XB"},
			`invalid value for parameter "work_mem": "9XB": Valid units`},
		{"an unknown one", map[string]string{"nosuch": "1", "work_mem": "9MB"}, `unrecognized configuration parameter "nosuch" in file`},
	} {
		values, refusal := map[string]string{}, ""
		if err := ps.runTrial(t.Context(),
			SettingsTrial{Settings: cluster.Settings{Postgres: c.set}, Names: slices.Sorted(maps.Keys(c.set))}, values); err != nil {
			refusal = err.Error()
		}
		if (refusal == "") != (c.want == "") || !strings.HasPrefix(refusal, c.want) || strings.Contains(refusal, "; ") {
			t.Errorf("%s: refusal %q, want %q", c.name, refusal, c.want)
		}
		if c.want == "" && values["work_mem"] != "9216" {
			t.Errorf("%s: values %v", c.name, values)
		}
	}
}

// The PostgreSQL user owns the data and must not obtain root-only files through a trial.
func TestTrialDirFollowsNoLink(t *testing.T) {
	for name, create := range map[string]func(secret, file string) error{
		"a link": os.Symlink,
		"a relative link": func(secret, file string) error {
			to, err := filepath.Rel(filepath.Dir(file), secret)
			if err != nil {
				return err
			}
			return os.Symlink(to, file)
		},
		"a pipe":           func(_, file string) error { return syscall.Mkfifo(file, 0o600) },
		"a directory":      func(_, file string) error { return os.Mkdir(file, 0o700) },
		"a far larger one": func(_, file string) error { return os.WriteFile(file, make([]byte, postgres.MaxDataFileSize+1), 0o600) },
	} {
		for _, file := range []string{"PG_VERSION", "global/pg_control"} {
			t.Run(name+" for "+file, func(t *testing.T) {
				ps := newTrialManager(t)
				secret := filepath.Join(ps.n.Paths.Etc, "secret")
				writeFile(t, secret, "only root's")
				path := filepath.Join(ps.n.Config.Postgres.DataDir, file)
				if err := os.Remove(path); err != nil {
					t.Fatal(err)
				}
				if err := create(secret, path); err != nil {
					t.Fatal(err)
				}
				if dir, err := ps.createTrialDir(); err == nil {
					t.Errorf("it was taken, to %s", dir)
				}
				left, err := os.ReadDir(ps.n.Paths.PatroniDir())
				if err != nil || len(left) > 0 {
					t.Errorf("%v is left of a trial that was not, %v", left, err)
				}
			})
		}
	}
}

//go:build integration || full

package install

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/tests/kit/must"
)

// startedTestNode returns a data node that has a peer and spares.
func startedTestNode(t *testing.T) config.Paths {
	t.Helper()
	p, _ := initTestNode(t)
	roster := config.ClusterCache{Members: []cluster.Member{{Name: "n2", Role: cluster.RoleData}}}
	must.Succeed(t, fsx.WriteJSON(p.Roster(), roster, 0o600))
	writeFile(t, p.Generation(), `{"own": {"number": 2}}`)
	writeFile(t, p.Marks(), `{"runs": []}`)
	writeFile(t, p.CAStep(), "3\n")
	writeFile(t, p.Units(), `[{"unit": "haproxy.service"}]`)
	_, err := checkDataNodeAccess(p)
	must.Succeed(t, err)
	return p
}

func sparedPaths(p config.Paths) (paths []string) {
	for _, f := range Files(p, cluster.RoleData) {
		if f.IfLost == FromSpare {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

func TestStartRestoresLostFiles(t *testing.T) {
	p := startedTestNode(t)
	before := hashFiles(t, p)
	lose := func(path string, err error) {
		t.Helper()
		must.Succeed(t, err)
		repaired := RestoreIdentity(p)
		more, err := checkDataNodeAccess(p)
		if text := strings.Join(append(repaired, more...), "; "); err != nil || !strings.Contains(text, path) {
			t.Errorf("%s: repaired %q, %v", path, text, err)
		}
		if diff := cmp.Diff(before, hashFiles(t, p)); diff != "" {
			t.Fatalf("%s (-before +after):\n%s", path, diff)
		}
	}
	for _, path := range sparedPaths(p) {
		lose(path, os.Remove(path))
		lose(path, os.Truncate(path, 0))
		lose(path, os.Chmod(path, 0))
	}
	lose(p.Etc, os.RemoveAll(p.Etc))
	lose(p.PKI(), os.RemoveAll(p.PKI()))
	lose(p.Known(), os.WriteFile(p.Known(), nil, 0o600))
}

func TestOnlyFixReplacesDamagedFiles(t *testing.T) {
	p := startedTestNode(t)
	const damage = "adress: x\n"
	for _, path := range []string{
		p.Config(), p.State(), p.Generation(), p.Marks(), p.SealingKey(), config.CAPath(p), config.AdminBundlePath(p),
	} {
		writeFile(t, path, damage)
		RestoreIdentity(p)
		_, err := checkDataNodeAccess(p)
		if cause, command := remedy.Split(err); !strings.Contains(cause, path) || command != remedy.Fix {
			t.Errorf("%s: got %v", path, err)
		}
		if plan := PlanFix(p); len(plan) != 1 || !strings.Contains(plan[0], path) {
			t.Errorf("%s: plan %q", path, plan)
		}
		must.Succeed(t, errors.Join(Fix(p), CheckStart(p)))
		kept, _ := filepath.Glob(path + ".replaced-*")
		if text, _ := os.ReadFile(strings.Join(kept, "")); string(text) != damage {
			t.Errorf("%s was not kept: %q", path, kept)
		}
	}
}

// The start does not read these files, so it passes the check.
func TestDamagedFileLeavesItsSpare(t *testing.T) {
	p := startedTestNode(t)
	for _, path := range []string{p.Roster(), p.SealedCAKey(), p.Secrets()} {
		want := p.ReadSpare(path)
		writeFile(t, path, "x")
		_, err := checkDataNodeAccess(p)
		if diff := cmp.Diff(want, p.ReadSpare(path)); err != nil || diff != "" {
			t.Errorf("%s: %v: %s", path, err, diff)
		}
	}
}

func TestAdviceWithoutSpare(t *testing.T) {
	p := startedTestNode(t)
	wantCommand := func(path, want string) {
		t.Helper()
		_, err := checkDataNodeAccess(p)
		if cause, command := remedy.Split(err); !strings.Contains(cause, path) || command != want {
			t.Errorf("got %v, want %s and the command %q", err, path, want)
		}
	}
	must.Succeed(t, errors.Join(os.Remove(p.SealingKey()), os.Chmod(p.SpareOf(p.SealingKey()), 0o666))) // anyone could have written it
	wantCommand(p.SealingKey(), "pgha reset --force")
	writeFile(t, p.Roster(), `{"members": [{"name": "n1", "role": "data"}]}`)
	wantCommand(p.SealingKey(), "") // the only copy of the data
	must.Succeed(t, os.RemoveAll(p.Lib))
	wantCommand(p.State(), "pgha reset --force")
}

func TestStartOpensPostgresLogs(t *testing.T) {
	p := startedTestNode(t)
	owners, err := LookupOwners(cluster.RoleData)
	own, foreign := filepath.Join(p.LogFiles().Postgres, "postgresql-Mon.log"), filepath.Join(p.LogFiles().Postgres, "of-root")
	writeFile(t, own, "")
	writeFile(t, foreign, "")
	must.Succeed(t, errors.Join(err, os.Chown(own, int(owners.Postgres.UID), -1), os.Chmod(own, 0), os.Chmod(foreign, 0)))
	_, err = checkDataNodeAccess(p)
	must.Succeed(t, err)
	for path, want := range map[string]os.FileMode{own: 0o600, foreign: 0} {
		if st, err := os.Stat(path); err != nil || st.Mode().Perm() != want {
			t.Errorf("%s: %v, %v, want mode %04o", path, st, err, want)
		}
	}
}

//go:build integration || full

package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/clustertest"
)

// installedPgha is where each host of an upgrading cluster has a pgha of its own,
// which an upgrade replaces.
const installedPgha = "/run/bin/pgha"

// upgrading is a cluster whose hosts have their own programs.
type upgrading struct {
	*clustertest.Cluster
	dir  string // of the programs, by version
	held []*heldSession
}

// withPrograms makes a lab for a cluster of other versions.
func withPrograms(t *testing.T) *upgrading {
	t.Helper()
	u := &upgrading{Cluster: clustertest.NewEmpty(t, installedPgha), dir: t.TempDir()}
	// Programs are run by what is no child of this test's directories' owner alone.
	if err := os.Chmod(u.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return u
}

func (u *upgrading) program(version string) string { return filepath.Join(u.dir, version) }

// install gives a host the program that it runs.
func (u *upgrading) install(t *testing.T, host, program string) {
	t.Helper()
	if _, err := u.Host(host).Run(within(t, wait), "install", "-D", program, installedPgha); err != nil {
		t.Fatal(err)
	}
}

// create makes a healthy cluster of a version, with an application's database.
func (u *upgrading) create(t *testing.T, version string, initArgs ...string) {
	t.Helper()
	ctx := within(t, 3*wait)
	if err := u.AddHosts(ctx, "n1", "n2", "witness"); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2", "witness"} {
		u.install(t, h, u.program(version))
	}
	if err := u.Bootstrap(ctx, initArgs...); err != nil {
		t.Fatal(err)
	}
	if err := u.CreateApp(ctx, "n1"); err != nil {
		t.Fatal(err)
	}
	u.AwaitHealthy(t)
}

// heldSession is a session that is opened once and has to live on.
type heldSession struct {
	name    string
	conn    *pgx.Conn
	backend uint32
}

// versions says what each node runs.
func versions(s api.Status) map[string]string {
	out := map[string]string{}
	for _, m := range s.Members {
		out[m.Name] = m.Version
	}
	return out
}

func (u *upgrading) run(t *testing.T, host string, want map[string]string) {
	t.Helper()
	u.AwaitStatus(t, host, fmt.Sprintf("the versions %v", want), func(s api.Status) bool { return cmp.Equal(want, versions(s)) })
}

func all(version string) map[string]string {
	return map[string]string{"n1": version, "n2": version, "witness": version}
}

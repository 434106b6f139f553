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
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// installedPgha is the path of each host's own binary, which an upgrade replaces.
const installedPgha = "/run/bin/pgha"

// upgradeSuite is a cluster in which each host has its own pgha binary.
type upgradeSuite struct {
	*clustertest.Cluster
	binDir       string // holds binaries named by version
	heldSessions []*heldSession
}

// newUpgradeSuite creates a lab without hosts.
func newUpgradeSuite(t *testing.T) *upgradeSuite {
	t.Helper()
	u := &upgradeSuite{Cluster: clustertest.NewEmpty(t, installedPgha), binDir: t.TempDir()}
	// Users other than the directory's owner also run the binaries.
	if err := os.Chmod(u.binDir, 0o755); err != nil {
		t.Fatal(err)
	}
	return u
}

func (u *upgradeSuite) binaryPath(version string) string { return filepath.Join(u.binDir, version) }

// install copies binary to installedPgha on host.
func (u *upgradeSuite) install(t *testing.T, host, binary string) {
	t.Helper()
	if _, err := u.Host(host).Run(timeoutContext(t, waitTimeout), "install", "-D", binary, installedPgha); err != nil {
		t.Fatal(err)
	}
}

// createCluster bootstraps a healthy cluster of the given version with the application's database.
func (u *upgradeSuite) createCluster(t *testing.T, version string, initArgs ...string) {
	t.Helper()
	ctx := timeoutContext(t, 3*waitTimeout)
	if err := u.AddHosts(ctx, "n1", "n2", "witness"); err != nil {
		t.Fatal(err)
	}
	for _, h := range []string{"n1", "n2", "witness"} {
		u.install(t, h, u.binaryPath(version))
	}
	if err := u.Bootstrap(ctx, initArgs...); err != nil {
		t.Fatal(err)
	}
	if err := u.CreateApp(ctx, "n1"); err != nil {
		t.Fatal(err)
	}
	u.AwaitHealthy(t)
}

// heldSession is a database session that must survive all upgrades.
type heldSession struct {
	name       string
	conn       *pgx.Conn
	backendPID uint32
}

func nodeVersions(s api.Status) map[string]string {
	out := map[string]string{}
	for _, m := range s.Members {
		out[m.Name] = m.Version
	}
	return out
}

func (u *upgradeSuite) waitForVersions(t *testing.T, host string, want map[string]string) {
	t.Helper()
	u.AwaitStatus(t, host, fmt.Sprintf("the versions %v", want), func(s api.Status) bool { return cmp.Equal(want, nodeVersions(s)) })
}

func allNodesAt(version string) map[string]string {
	return map[string]string{"n1": version, "n2": version, "witness": version}
}

func (u *upgradeSuite) fetchReport(t *testing.T, host string) api.Report {
	t.Helper()
	// The daemon's socket, as seen from outside of the host.
	local := api.NewLocal(config.Paths{Run: u.Host(host).Path("/run/pgha")})
	var r api.Report
	err := testbed.Until(timeoutContext(t, waitTimeout), "an answer of "+host, func() (err error) {
		r, err = local.Report(timeoutContext(t, waitTimeout))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

//go:build integration || full

package upgrade

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// release is a published version whose clusters the binary under test must take over.
type release struct {
	commit, version string
	versionVariable string // for the linker's -X
}

var latestRelease = release{"5a35754", "v0.2.0-1108-g5a35754", "pgha/api.Version"}

// storedStateCommands lists the commands whose output an upgrade must not change.
var storedStateCommands = []string{"config show", "config history", "token list", "user list",
	"db list", "snapshot list", "admin-password", "scrape-token"}

// TestReleased upgrades a cluster of the released version under writes, and restores a backup that the
// released version made: on a new host with the recovery key, and in the upgraded cluster.
func TestReleased(t *testing.T) {
	u := newUpgradeSuite(t)
	u.buildRelease(t, latestRelease)
	u.createCluster(t, latestRelease.version, clustertest.TolerantProfile)
	password, token := u.populateState(t)
	u.EnableBackups(t)
	sales := u.LoadSales(t)
	target := u.RestoreTarget(t, "n1")
	u.Query(t, "n1", "DELETE FROM sales")
	u.MustRun(t, "n1", "backup", "point", "deleted") // returns when the WAL is archived

	// Before the upgrade, only the released version has written to the repository.
	t.Run("restore on a new host", func(t *testing.T) {
		clustertest.Must(t, u.AddHosts(timeoutContext(t, waitTimeout), "copy"))
		u.install(t, "copy", bin)
		_, err := u.Restore(timeoutContext(t, waitTimeout), "copy", u.RecoveryKeyFile(t, "n1"), "--as", "staging", "--to", target)
		clustertest.Must(t, err)
		u.CheckSales(t, safety.WrongRestoredData, "copy", sales)
		clustertest.Must(t, u.PowerOff("copy"))
	})
	t.Run("upgrade and restore", func(t *testing.T) {
		u.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
			commands := append([]string{"backup list"}, storedStateCommands...)
			u.upgradeAndCompareState(t, u.captureState(t, commands), commands)
			u.AwaitHealthy(t)
			var sideInstance api.Beside
			clustertest.Decode(t, u.MustRun(t, "n1", "restore", "--to", target, "--beside", "--json"), &sideInstance)
			u.CheckSales(t, safety.WrongRestoredData, sideInstance.Node, sales, "--beside")
			u.MustRun(t, "n1", "restore", "drop")
			u.checkStoredStateWorks(t, password, token)
		})
	})
}

// upgradeAndCompareState upgrades all nodes to the binary under test, and verifies that the commands still print the state in before.
func (u *upgradeSuite) upgradeAndCompareState(t *testing.T, before map[string]any, commands []string) {
	t.Helper()
	out, err := u.Host("n1").Run(timeoutContext(t, waitTimeout), bin, "version", "--json")
	clustertest.Must(t, err)
	var next struct{ Version string }
	clustertest.Decode(t, out, &next)
	// A bare commit hash or a development build has no order.
	_, err = u.Host("n1").Run(timeoutContext(t, 2*waitTimeout), bin, "upgrade", "--yes", "--allow-older")
	clustertest.Must(t, err)
	u.waitForVersions(t, "n1", allNodesAt(next.Version))
	clustertest.Must(t, testbed.Until(timeoutContext(t, waitTimeout), "the stored state",
		func() error { return checkStatePreserved(before, u.captureState(t, commands)) }))
}

// checkStoredStateWorks verifies that the password, token and settings from populateState work, also after two switchovers.
func (u *upgradeSuite) checkStoredStateWorks(t *testing.T, password, token string) {
	t.Helper()
	u.checkLogin(t, "clerk", password, "shop")
	u.joinWithToken(t, token)
	leader := u.AwaitHealthy(t).Leader
	for _, to := range []string{clustertest.OtherDataNode(leader), leader} {
		u.MustRun(t, "n1", "switchover", to)
		if current := u.AwaitHealthy(t).Leader; current != to {
			t.Errorf("the primary is %s, want %s", current, to)
		}
	}
	for host, want := range map[string]string{"n1": "9MB", "n2": "10MB"} {
		if got := u.Query(t, "n1", "SHOW work_mem", "--node", host); got != want {
			t.Errorf("work_mem on %s is %s, want %s", host, got, want)
		}
	}
}

// buildRelease builds a released binary from the git history. It uses the current go.mod, whose modules are already cached.
func (u *upgradeSuite) buildRelease(t *testing.T, r release) {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	source := t.TempDir()
	archive := filepath.Join(source, "source.tar")
	// Another user may own the clone.
	if out, err := exec.CommandContext(timeoutContext(t, waitTimeout), "git", "-c", "safe.directory=*", "-C", root,
		"archive", "-o", archive, r.commit).CombinedOutput(); err != nil {
		t.Skipf("this test needs the git history (git fetch --unshallow): commit %s: %v: %s", r.commit, err, bytes.TrimSpace(out))
	}
	if out, err := exec.CommandContext(timeoutContext(t, waitTimeout), "tar", "-C", source, "-xf", archive).CombinedOutput(); err != nil {
		t.Fatalf("unpack the released source: %v: %s", err, out)
	}
	// Use the Makefile's flags to reuse its build cache.
	cmd := exec.CommandContext(timeoutContext(t, 3*waitTimeout), "go", "build", "-modfile", filepath.Join(root, "go.mod"),
		"-trimpath", "-tags", "urfave_cli_no_docs",
		"-buildvcs=false", "-ldflags", "-s -w -X "+r.versionVariable+"="+r.version, "-o", u.binaryPath(r.version), "./cmd/pgha")
	cmd.Dir, cmd.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the released program: %v: %s", err, out)
	}
}

// populateState stores typical user state in the cluster. It returns the password of the user clerk, owner of the database shop,
// and a join token for a witness.
func (u *upgradeSuite) populateState(t *testing.T) (password, token string) {
	t.Helper()
	var user struct{ Password string }
	clustertest.Decode(t, u.MustRun(t, "n1", "user", "create", "--json", "clerk"), &user)
	var join struct{ Token string }
	clustertest.Decode(t, u.MustRun(t, "n1", "token", "create", "--json", "--witness"), &join)
	for _, args := range [][]string{
		{"db", "create", "--owner", "clerk", "shop"},
		{"user", "create", "--db", "shop", "--read-only", "reader"},
		{"config", "set", "--yes", "drain=8s", "san+=db.example.net", "clients+=192.0.2.0/24", "probes+=192.0.2.9",
			"hba+=hostssl shop clerk all scram-sha-256", "postgresql.work_mem=9MB"},
		{"config", "set", "--yes", "--node", "n2", "postgresql.work_mem=10MB"},
		{"firewall", "allow", "--yes", "tcp/9100 from 192.0.2.8"},
		{"switchover", "--at", "2099-01-01T00:00:00Z", "n2"},
		{"snapshot", "save"},
		{"admin-password"}, // creates the password
		{"scrape-token"},
	} {
		u.MustRun(t, "n1", args...)
	}
	return user.Password, join.Token
}

// joinWithToken adds a second witness.
func (u *upgradeSuite) joinWithToken(t *testing.T, token string) {
	t.Helper()
	if err := u.AddHosts(timeoutContext(t, waitTimeout), "later"); err != nil {
		t.Fatal(err)
	}
	u.install(t, "later", bin)
	if _, err := u.Join(timeoutContext(t, waitTimeout), "later", token, "--witness"); err != nil {
		t.Fatal(err)
	}
}

// checkLogin opens a session with a password that pgha generated.
func (u *upgradeSuite) checkLogin(t *testing.T, user, password, database string) {
	t.Helper()
	pool, err := u.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(u.Lab, pool, u.Addr("n1"), 5432)
	if err != nil {
		t.Fatal(err)
	}
	cfg.User, cfg.Password, cfg.Database, cfg.ConnectTimeout = user, password, database, waitTimeout
	conn, err := pgx.ConnectConfig(timeoutContext(t, waitTimeout), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.Close(timeoutContext(t, waitTimeout)); err != nil {
		t.Error(err)
	}
}

// captureState runs the commands and returns every value of their JSON output, keyed by path.
func (u *upgradeSuite) captureState(t *testing.T, commands []string) map[string]any {
	t.Helper()
	state := map[string]any{}
	for _, command := range commands {
		out, err := u.Pgha(timeoutContext(t, waitTimeout), "n1", append(strings.Fields(command), "--json")...)
		if err != nil && command != "status" { // status exits nonzero during maintenance
			t.Fatal(err)
		}
		if strings.HasPrefix(command, "events") { // one JSON object per line
			out = "[" + strings.ReplaceAll(strings.TrimSpace(out), "\n", ",") + "]"
		}
		var v any
		clustertest.Decode(t, out, &v)
		flattenJSON(state, command, v)
	}
	return state
}

// flattenJSON adds the leaves of v to state. List elements are keyed by their identifying fields, not by index.
func flattenJSON(state map[string]any, path string, v any) {
	switch v := v.(type) {
	case map[string]any:
		if v["where"] == "default" || v["where"] == "sized" {
			return // chosen by pgha, so a new version may change it
		}
		for key, x := range v {
			flattenJSON(state, path+"."+key, x)
		}
	case []any:
		for _, x := range v {
			name := fmt.Sprintf("[%v]", x)
			if object, ok := x.(map[string]any); ok {
				name = ""
				for _, key := range []string{"id", "label", "name", "key", "where", "role", "file", "kind", "at"} {
					if object[key] != nil {
						name += fmt.Sprintf("[%v]", object[key])
					}
				}
			}
			flattenJSON(state, path+name, x)
		}
	default:
		state[path] = v
	}
}

var (
	// volatilePaths matches values that change with time or version.
	volatilePaths = regexp.MustCompile(`^status(\.at|\.verdict|\.promise\.text|\.gate\..*)$` +
		`|\.(version|lsn|lag_bytes|bytes|connections|help|made)$|\.children.*\.(reason|pid|since|restarts|adopted)$|\.certificates\[postgres]\.`)
	// transientPaths matches values that may disappear.
	transientPaths = regexp.MustCompile(`^status\.(to_do|conditions|gate|waiting|problems)|\.members.*\.(etcd_leader|waiting|problems|settings_pending)`)
)

// checkStatePreserved returns an error for each value in before that is unexpectedly missing or different in current.
func checkStatePreserved(before, current map[string]any) error {
	var errs []error
	for _, path := range slices.Sorted(maps.Keys(before)) {
		v, ok := current[path]
		switch {
		case !ok && !transientPaths.MatchString(path):
			errs = append(errs, fmt.Errorf("%s is missing: it was %v", path, before[path]))
		case ok && v != before[path] && !volatilePaths.MatchString(path):
			errs = append(errs, fmt.Errorf("%s is %v: it was %v", path, v, before[path]))
		}
	}
	return errors.Join(errs...)
}

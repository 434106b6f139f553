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

// release is a published version whose clusters the program under test must take over.
type release struct {
	commit, version string
	versionVariable string // for the linker's -X
}

var released = release{"5a35754", "v0.2.0-1108-g5a35754", "pgha/api.Version"}

// storedState lists the commands whose output an upgrade must not change.
var storedState = []string{"config show", "config history", "token list", "user list", "db list", "snapshot list", "admin-password", "scrape-token"}

// TestReleased upgrades a cluster of the released version under writes, and restores a backup that the
// released version made: on a new host with the recovery key, and in the upgraded cluster.
func TestReleased(t *testing.T) {
	u := withPrograms(t)
	u.buildRelease(t, released)
	u.create(t, released.version, clustertest.TolerantProfile)
	password, token := u.fill(t)
	u.EnableBackups(t)
	sales := u.LoadSales(t)
	target := u.RestoreTarget(t, "n1")
	u.Query(t, "n1", "DELETE FROM sales")
	u.MustRun(t, "n1", "backup", "point", "deleted") // returns when the WAL is archived

	// Before the upgrade, only the released version has written to the repository.
	t.Run("restore on a new host", func(t *testing.T) {
		clustertest.Must(t, u.AddHosts(within(t, wait), "copy"))
		u.install(t, "copy", bin)
		_, err := u.Restore(within(t, wait), "copy", u.RecoveryKeyFile(t, "n1"), "--as", "staging", "--to", target)
		clustertest.Must(t, err)
		u.CheckSales(t, safety.WrongRestoredData, "copy", sales)
		clustertest.Must(t, u.PowerOff("copy"))
	})
	t.Run("upgrade and restore", func(t *testing.T) {
		u.UnderWrites(t, func(t *testing.T, _ *testbed.Writer) {
			commands := append([]string{"backup list"}, storedState...)
			u.upgradeKeeping(t, u.facts(t, commands), commands)
			u.AwaitHealthy(t)
			var beside api.Beside
			clustertest.Decode(t, u.MustRun(t, "n1", "restore", "--to", target, "--beside", "--json"), &beside)
			u.CheckSales(t, safety.WrongRestoredData, beside.Node, sales, "--beside")
			u.MustRun(t, "n1", "restore", "drop")
			u.useStoredState(t, password, token)
		})
	})
}

// upgradeKeeping upgrades all nodes to the program under test, and verifies that the commands print the facts from before.
func (u *upgrading) upgradeKeeping(t *testing.T, before map[string]any, commands []string) {
	t.Helper()
	out, err := u.Host("n1").Run(within(t, wait), bin, "version", "--json")
	clustertest.Must(t, err)
	var next struct{ Version string }
	clustertest.Decode(t, out, &next)
	// A bare commit hash or a development build has no order.
	_, err = u.Host("n1").Run(within(t, 2*wait), bin, "upgrade", "--yes", "--allow-older")
	clustertest.Must(t, err)
	u.run(t, "n1", all(next.Version))
	clustertest.Must(t, testbed.Until(within(t, wait), "the stored state", func() error { return kept(before, u.facts(t, commands)) }))
}

// useStoredState verifies that the password, token and settings of fill work, also after two switchovers.
func (u *upgrading) useStoredState(t *testing.T, password, token string) {
	t.Helper()
	u.logIn(t, "clerk", password, "shop")
	u.useToken(t, token)
	leader := u.AwaitHealthy(t).Leader
	for _, to := range []string{clustertest.OtherDataNode(leader), leader} {
		u.MustRun(t, "n1", "switchover", to)
		if now := u.AwaitHealthy(t).Leader; now != to {
			t.Errorf("the primary is %s, want %s", now, to)
		}
	}
	for host, want := range map[string]string{"n1": "9MB", "n2": "10MB"} {
		if got := u.Query(t, "n1", "SHOW work_mem", "--node", host); got != want {
			t.Errorf("work_mem on %s is %s, want %s", host, got, want)
		}
	}
}

// buildRelease makes the released program from the history of this repository.
// The modules are today's, which Go has at hand.
func (u *upgrading) buildRelease(t *testing.T, r release) {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	source := t.TempDir()
	archive := filepath.Join(source, "source.tar")
	// The clone may be another user's.
	if out, err := exec.CommandContext(within(t, wait), "git", "-c", "safe.directory=*", "-C", root, "archive", "-o", archive, r.commit).CombinedOutput(); err != nil {
		t.Skipf("this test needs the git history (git fetch --unshallow): commit %s: %v: %s", r.commit, err, bytes.TrimSpace(out))
	}
	if out, err := exec.CommandContext(within(t, wait), "tar", "-C", source, "-xf", archive).CombinedOutput(); err != nil {
		t.Fatalf("unpack the released source: %v: %s", err, out)
	}
	// As the Makefile does it, whose packages are compiled already.
	cmd := exec.CommandContext(within(t, 3*wait), "go", "build", "-modfile", filepath.Join(root, "go.mod"), "-trimpath", "-tags", "urfave_cli_no_docs",
		"-buildvcs=false", "-ldflags", "-s -w -X "+r.versionVariable+"="+r.version, "-o", u.program(r.version), "./cmd/pgha")
	cmd.Dir, cmd.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the released program: %v: %s", err, out)
	}
}

// fill stores in the cluster what users do. It returns the password of the user
// clerk, who owns the database shop, and a token for a witness.
func (u *upgrading) fill(t *testing.T) (password, token string) {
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
		{"admin-password"}, // which makes it
		{"scrape-token"},
	} {
		u.MustRun(t, "n1", args...)
	}
	return user.Password, join.Token
}

// useToken adds a second witness.
func (u *upgrading) useToken(t *testing.T, token string) {
	t.Helper()
	if err := u.AddHosts(within(t, wait), "later"); err != nil {
		t.Fatal(err)
	}
	u.install(t, "later", bin)
	if _, err := u.Join(within(t, wait), "later", token, "--witness"); err != nil {
		t.Fatal(err)
	}
}

// logIn opens a session with a password that pgha made.
func (u *upgrading) logIn(t *testing.T, user, password, database string) {
	t.Helper()
	pool, err := u.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(u.Lab, pool, u.Addr("n1"), 5432)
	if err != nil {
		t.Fatal(err)
	}
	cfg.User, cfg.Password, cfg.Database, cfg.ConnectTimeout = user, password, database, wait
	conn, err := pgx.ConnectConfig(within(t, wait), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.Close(within(t, wait)); err != nil {
		t.Error(err)
	}
}

// facts are what the commands tell that show what is stored: each value of their
// JSON by its path.
func (u *upgrading) facts(t *testing.T, commands []string) map[string]any {
	t.Helper()
	facts := map[string]any{}
	for _, command := range commands {
		out, err := u.Pgha(within(t, wait), "n1", append(strings.Fields(command), "--json")...)
		if err != nil && command != "status" { // its exit status tells of the maintenance
			t.Fatal(err)
		}
		if strings.HasPrefix(command, "events") { // each is a line
			out = "[" + strings.ReplaceAll(strings.TrimSpace(out), "\n", ",") + "]"
		}
		var v any
		clustertest.Decode(t, out, &v)
		collect(facts, command, v)
	}
	return facts
}

// collect adds the values below v. Elements of a list are told apart by what names
// them, not by their place.
func collect(facts map[string]any, path string, v any) {
	switch v := v.(type) {
	case map[string]any:
		if v["where"] == "default" || v["where"] == "sized" {
			return // by pgha, and a version may have better ones
		}
		for key, x := range v {
			collect(facts, path+"."+key, x)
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
			collect(facts, path+name, x)
		}
	default:
		facts[path] = v
	}
}

var (
	// moves is what has another value with time or with another version.
	moves = regexp.MustCompile(`^status(\.at|\.verdict|\.promise\.text|\.gate\..*)$` +
		`|\.(version|lsn|lag_bytes|bytes|connections|help|made)$|\.children.*\.(reason|pid|since|restarts|adopted)$|\.certificates\[postgres]\.`)
	// passes is what may also be gone.
	passes = regexp.MustCompile(`^status\.(to_do|conditions|gate|waiting|problems)|\.members.*\.(etcd_leader|waiting|problems|settings_pending)`)
)

// kept fails on what was told before and is not told any more, or otherwise.
func kept(before, now map[string]any) error {
	var errs []error
	for _, path := range slices.Sorted(maps.Keys(before)) {
		v, ok := now[path]
		switch {
		case !ok && !passes.MatchString(path):
			errs = append(errs, fmt.Errorf("%s is missing: it was %v", path, before[path]))
		case ok && v != before[path] && !moves.MatchString(path):
			errs = append(errs, fmt.Errorf("%s is %v: it was %v", path, v, before[path]))
		}
	}
	return errors.Join(errs...)
}

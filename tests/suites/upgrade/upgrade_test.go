//go:build full && extended

package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestUpgrade upgrades the nodes to working and broken versions of pgha. PostgreSQL, Patroni, HAProxy and all sessions must keep
// running, and each daemon must keep its PID.
func TestUpgrade(t *testing.T) {
	u := newUpgradeSuite(t)
	const pgha, crash = "pgha/cmd/pgha", "./testdata/crash"
	u.build(t, "v1.0.0", pgha, "-X pgha/api.Version=v1.0.0")
	u.build(t, "v1.1.0", pgha, "-X pgha/api.Version=v1.1.0")
	// This version's etcd is older than the cluster's data, so it never rejoins.
	u.build(t, "v1.0.2", pgha, "-X pgha/api.Version=v1.0.2 -X go.etcd.io/etcd/api/v3/version.Version=3.4.0")
	u.build(t, "v1.0.1", crash, "-X main.version=v1.0.1")
	u.build(t, "v0.9.0", crash, "-X main.version=v0.9.0")
	u.Setup(t, u.setUpCluster)

	u.Step(t, "restart in place", u.testRestartInPlace)
	u.Step(t, "a version that crashes", u.testCrashingVersion)
	u.Step(t, "a version that never becomes healthy", u.testUnhealthyVersion)
	u.Scenario(t, "interrupted upgrade and downgrade", func(t *testing.T) {
		u.UnderWrites(t, u.testInterruptedUpgrade)
		u.UnderWrites(t, u.testDowngrade)
	})
}

// build compiles pkg to a binary named after version.
func (u *upgradeSuite) build(t *testing.T, version, pkg, vars string) {
	t.Helper()
	cmd := exec.CommandContext(timeoutContext(t, 2*waitTimeout), "go", "build", "-trimpath", "-tags", "urfave_cli_no_docs",
		"-buildvcs=false", "-ldflags", "-s -w "+vars, "-o", u.binaryPath(version), pkg)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v: %s", version, err, out)
	}
}

// setUpCluster creates a v1.0.0 cluster and opens the long-lived sessions.
func (u *upgradeSuite) setUpCluster(t *testing.T) {
	u.createCluster(t, "v1.0.0")
	u.heldSessions = nil
	for _, h := range []string{"n1", "n2"} {
		for _, port := range []uint16{5432, 5433, 5442} {
			u.holdSession(t, h, port)
		}
	}
}

// holdSession opens a session from the other data node, since PostgreSQL's own port is open only to members.
func (u *upgradeSuite) holdSession(t *testing.T, host string, port uint16) {
	t.Helper()
	pool, err := u.CA(host)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(u.Host(clustertest.OtherDataNode(host)), pool, u.Addr(host), port)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ConnectTimeout = time.Minute
	conn, err := pgx.ConnectConfig(timeoutContext(t, waitTimeout), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	u.heldSessions = append(u.heldSessions, &heldSession{fmt.Sprintf("%s:%d", host, port), conn, conn.PgConn().PID()})
}

// checkSessionsAlive verifies that every held session still has its original backend.
func (u *upgradeSuite) checkSessionsAlive(t *testing.T) {
	t.Helper()
	for _, s := range u.heldSessions {
		var backend uint32
		if err := s.conn.QueryRow(timeoutContext(t, waitTimeout), "SELECT pg_backend_pid()").Scan(&backend); err != nil ||
			backend != s.backendPID {
			t.Errorf("a session through %s, opened before, is of process %d, was of %d: %v", s.name, backend, s.backendPID, err)
		}
	}
}

// hostPIDs holds the PIDs that an upgrade must not change.
type hostPIDs struct {
	Daemon, Postmaster int
	Children           map[string]int
}

func (u *upgradeSuite) collectPIDs(t *testing.T) map[string]hostPIDs {
	t.Helper()
	out := map[string]hostPIDs{}
	for _, h := range []string{"n1", "n2", "witness"} {
		var r api.Report
		err := testbed.Until(timeoutContext(t, waitTimeout), "PostgreSQL's process on "+h, func() error {
			if r = u.fetchReport(t, h); h != "witness" && r.Postgres.Postmaster == 0 { // the daemon's probe may fail on a busy host
				return errors.New("it is not known just now")
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		p := hostPIDs{Daemon: r.PID, Postmaster: r.Postgres.Postmaster, Children: map[string]int{}}
		for _, c := range r.Children {
			p.Children[c.Name] = c.PID
		}
		out[h] = p
	}
	return out
}

// checkProcessesUnchanged verifies that all processes and sessions survived, except restartedDaemons.
func (u *upgradeSuite) checkProcessesUnchanged(t *testing.T, before map[string]hostPIDs, restartedDaemons ...string) {
	t.Helper()
	current := u.collectPIDs(t)
	for _, h := range restartedDaemons {
		p := current[h]
		p.Daemon = before[h].Daemon
		current[h] = p
	}
	if d := cmp.Diff(before, current); d != "" {
		t.Errorf("processes (-before +now):\n%s", d)
	}
	u.checkSessionsAlive(t)
}

// testRestartInPlace checks that each daemon re-execs its binary and keeps its PID.
func (u *upgradeSuite) testRestartInPlace(t *testing.T, w *testbed.Writer) {
	before := u.collectPIDs(t)
	for _, h := range []string{"n1", "n2", "witness"} {
		started := u.fetchReport(t, h).Started
		u.MustRun(t, h, "upgrade", "--restart")
		if current := u.fetchReport(t, h); !current.Started.After(started) {
			t.Errorf("%s has not started again: it runs since %s", h, current.Started)
		}
		u.AwaitHealthy(t)
		u.checkProcessesUnchanged(t, before)
	}
	u.RequireNoClientErrors(t, w)
}

// testCrashingVersion acts as the service manager: after the crash it restarts the installed version, which must report the failure.
func (u *upgradeSuite) testCrashingVersion(t *testing.T, w *testbed.Writer) {
	before := u.collectPIDs(t)
	restarted := make(chan error, 1)
	ctx := timeoutContext(t, 2*waitTimeout)
	go func() {
		err := u.WaitExit(ctx, "witness")
		if err == nil {
			err = u.Run(ctx, "witness")
		}
		restarted <- err
	}()
	u.MustFail(t, "n2", []string{"upgrade", "--yes", "--binary", u.binaryPath("v1.0.1")},
		"witness runs v1.0.0 again", "v1.0.1 has failed", "it ended before")
	if err := <-restarted; err != nil {
		t.Fatal(err)
	}
	u.AwaitHealthy(t)
	u.waitForVersions(t, "n1", allNodesAt("v1.0.0"))
	u.checkProcessesUnchanged(t, before, "witness")
	u.RequireNoClientErrors(t, w)
}

// testUnhealthyVersion checks that a version that never becomes healthy rolls back automatically, even after the upgrade command
// was killed. Meanwhile, invalid requests must get their specific errors.
func (u *upgradeSuite) testUnhealthyVersion(t *testing.T, w *testbed.Writer) {
	before := u.collectPIDs(t)
	u.interruptUpgrade(t, "n1", "v1.0.2", "--binary", u.binaryPath("v1.0.2"))
	u.checkInvalidUpgrades(t)
	var r api.Report
	err := testbed.Until(timeoutContext(t, waitTimeout), "the witness to go back", func() error {
		if r = u.fetchReport(t, "witness"); r.Upgrade == nil || r.Upgrade.Failed == "" {
			return fmt.Errorf("it runs %s, and says of its upgrade: %+v", r.Version, r.Upgrade)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if r.Version != "v1.0.0" || r.Upgrade.Version != "v1.0.2" || !strings.Contains(r.Upgrade.Failed, "etcd") {
		t.Errorf("the witness runs %s, and says of its upgrade: %+v", r.Version, r.Upgrade)
	}
	u.AwaitHealthy(t)
	u.checkProcessesUnchanged(t, before)
	u.RequireNoClientErrors(t, w)
	err = testbed.Until(timeoutContext(t, waitTimeout), "the events to tell", func() error {
		if out := u.MustRun(t, "n2", "events"); !strings.Contains(out, "the upgrade to v1.0.2 has failed, v1.0.0 runs again") {
			return errors.New(out)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func (u *upgradeSuite) checkInvalidUpgrades(t *testing.T) {
	t.Helper()
	wrongArch, notExecutable := u.binaryPath("foreign"), u.binaryPath("plain")
	data, err := os.ReadFile(u.binaryPath("v1.1.0"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(notExecutable, data, 0o644); err != nil {
		t.Fatal(err)
	}
	data[18] ^= 0xff // e_machine in the ELF header
	if err := os.WriteFile(wrongArch, data, 0o755); err != nil {
		t.Fatal(err)
	}
	next := u.binaryPath("v1.1.0")
	for _, c := range []struct {
		host      string
		args      []string
		wantTexts []string
	}{
		{"n1", []string{"--binary", u.binaryPath("missing")}, []string{"no such file"}},
		{"n1", []string{"--binary", wrongArch}, []string{"for this architecture"}},
		{"n1", []string{"--binary", notExecutable}, []string{"chmod +x"}},
		{"n1", []string{"--binary", "/bin/true"}, []string{"is not a pgha binary"}},
		{"n1", []string{"--binary", u.binaryPath("v0.9.0")}, []string{"v0.9.0 is older than v1.0.0"}},
		{"n1", []string{"--binary", next, "--node", "n9"}, []string{`no node "n9"`, "n1, n2, witness"}},
		{"witness", []string{"--binary", next}, []string{"n1 or n2"}},
		{"n1", []string{"--restart", "--node", "n2"}, []string{"--restart"}},
	} {
		u.MustFail(t, c.host, append([]string{"upgrade", "--yes"}, c.args...), c.wantTexts...)
	}
}

// interruptUpgrade starts an upgrade and cancels it once the witness runs version. It retries because an earlier
// operation's lock may linger.
func (u *upgradeSuite) interruptUpgrade(t *testing.T, host, version string, args ...string) {
	t.Helper()
	err := testbed.Until(timeoutContext(t, waitTimeout), version+" on the witness", func() error {
		var out bytes.Buffer
		cmd := u.Host(host).Command(timeoutContext(t, waitTimeout), installedPgha, append([]string{"upgrade", "--yes"}, args...)...)
		cmd.Stderr = &out
		if err := cmd.Start(); err != nil {
			return testbed.Permanent(err)
		}
		exited := make(chan error, 1)
		go func() { exited <- cmd.Wait() }()
		for {
			select {
			case err := <-exited:
				return fmt.Errorf("the command has ended: %w: %s", err, out.String())
			case <-time.After(50 * time.Millisecond):
			}
			if u.fetchReport(t, "witness").Version == version {
				return errors.Join(u.Host(host).Signal(cmd, syscall.SIGTERM), expectKilled(<-exited))
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// expectKilled returns nil if err is an exit error, as from a killed command.
func expectKilled(err error) error {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return nil
	}
	return fmt.Errorf("the command was to be killed: %w", err)
}

// testInterruptedUpgrade cancels the command after the first node is upgraded. A rerun on the replica must upgrade the rest,
// although it replaces its own host's daemon midway.
func (u *upgradeSuite) testInterruptedUpgrade(t *testing.T, w *testbed.Writer) {
	before, leader := u.collectPIDs(t), u.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(leader)
	u.interruptUpgrade(t, replica, "v1.1.0", "--binary", u.binaryPath("v1.1.0"))
	s := u.AwaitCondition(t, leader, api.CodeMixedVersions)
	t.Logf("killed at %v: %v", nodeVersions(s), s.ToDo)

	err := testbed.Until(timeoutContext(t, 2*waitTimeout), "the rest of the upgrade", func() error {
		out, err := u.Host(replica).Command(timeoutContext(t, 2*waitTimeout), u.binaryPath("v1.1.0"), "upgrade", "--yes").CombinedOutput()
		t.Logf("root@%s:~# ./pgha upgrade --yes\n%s", replica, out)
		if err != nil && !strings.Contains(string(out), "another operation is under way") { // the killed command's lock
			return testbed.Permanent(err)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	u.waitForVersions(t, "witness", allNodesAt("v1.1.0"))
	u.AwaitHealthy(t)
	u.checkProcessesUnchanged(t, before)
	u.RequireNoClientErrors(t, w)
	for _, h := range []string{"n1", "n2", "witness"} {
		for path, want := range map[string]string{installedPgha: "v1.1.0", installedPgha + ".previous": "v1.0.0"} {
			if out, err := u.Host(h).Run(timeoutContext(t, waitTimeout), path, "version"); err != nil || !strings.Contains(out, want) {
				t.Errorf("%s on %s is %q, want %s: %v", path, h, out, want, err)
			}
		}
	}
	err = testbed.Until(timeoutContext(t, waitTimeout), "an upgrade to find nothing to do", func() error {
		out, err := u.Host(replica).Command(timeoutContext(t, waitTimeout), installedPgha, "upgrade").CombinedOutput()
		switch {
		case err == nil && strings.Contains(string(out), "v1.1.0 runs already"):
			return nil
		case strings.Contains(string(out), "does not answer"): // a node may answer late
			return errors.New(string(out))
		}
		return testbed.Permanent(errors.Join(errors.New(string(out)), err))
	})
	if err != nil {
		t.Error(err)
	}
}

// testDowngrade returns to the previous version with --allow-older. The command runs on the primary, whose daemon is replaced last.
func (u *upgradeSuite) testDowngrade(t *testing.T, w *testbed.Writer) {
	before, leader := u.collectPIDs(t), u.AwaitHealthy(t).Leader
	args := []string{"upgrade", "--yes", "--binary", installedPgha + ".previous"}
	u.MustFail(t, leader, args, "--allow-older")
	u.MustRun(t, leader, append(args, "--allow-older")...)
	u.waitForVersions(t, "witness", allNodesAt("v1.0.0"))
	u.AwaitHealthy(t)
	u.checkProcessesUnchanged(t, before)
	u.RequireNoClientErrors(t, w)
}

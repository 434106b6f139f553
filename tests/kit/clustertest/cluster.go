package clustertest

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"pgha/api"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// Timeout bounds the wait for an event that takes seconds on an idle machine.
const Timeout = 4 * time.Minute

// TolerantProfile is the flag of pgha init for clusters in make test. With this profile's 15 s lease,
// a process that waits for a busy CPU causes no failover.
const TolerantProfile = "--profile=wide"

// Cluster is a cluster of two data nodes, n1 and n2, and a witness, with an
// application that writes.
type Cluster struct {
	*testbed.Bed
	bin     string
	dir     string // holds the hosts' disks and logs
	options []func(*lab.Options)
	setups  []func(*testing.T)
	nextID  int64

	// Fixture is the realistic database, if the cluster has one.
	Fixture *Fixture
	// Writes holds the write attempts of all completed steps.
	Writes []testbed.Write
}

// New creates a healthy three-node cluster that runs bin and has the application's database.
func New(t *testing.T, bin string, initArgs ...string) *Cluster {
	t.Helper()
	r := NewEmpty(t, bin)
	r.Setup(t, func(t *testing.T) { r.Create(t, initArgs...) })
	return r
}

// Create adds the hosts, the cluster and the application's database to an empty lab.
func (c *Cluster) Create(t *testing.T, initArgs ...string) {
	t.Helper()
	if err := c.Three(Within(t, 2*Timeout), initArgs...); err != nil {
		t.Fatal(err)
	}
	if err := c.CreateApp(Within(t, Timeout), "n1"); err != nil {
		t.Fatal(err)
	}
}

// Binary returns the path of pgha on the hosts.
func (c *Cluster) Binary() string { return c.bin }

// NextID returns the start of an unused range of row IDs.
func (c *Cluster) NextID() int64 {
	c.nextID += 1 << 32
	return c.nextID
}

// AwaitHealthy waits until every node reports that the cluster can survive the loss of any node.
func (c *Cluster) AwaitHealthy(t *testing.T) api.Status {
	t.Helper()
	var s api.Status
	for _, h := range []string{"witness", "n2", "n1"} {
		var err error
		if s, err = c.WaitHealthy(Within(t, Timeout), h); err != nil {
			t.Fatalf("the cluster is not healthy, asked %s: %v", h, err)
		}
	}
	return s
}

// AwaitCommit waits until a commit sent after this call is acknowledged.
func (c *Cluster) AwaitCommit(t *testing.T, w *testbed.Writer) {
	t.Helper()
	if err := c.WaitCommit(Within(t, Timeout), w); err != nil {
		t.Fatal(err)
	}
}

// RequireShortOutage waits for a new commit, and fails the test if any outage lasted much longer than an unobstructed change of primary.
func (c *Cluster) RequireShortOutage(t *testing.T, w *testbed.Writer) {
	t.Helper()
	c.AwaitCommit(t, w)
	if gap, from, _ := testbed.LongestOutage(w.Writes()); gap > 20*time.Second {
		t.Errorf("nobody could write for %s from %s on", gap.Round(time.Millisecond), from.Format(time.StampMilli))
	}
}

// BlockReplay stalls WAL replay on a replica: a long query there locks the application's table, which the primary then alters.
func (c *Cluster) BlockReplay(t *testing.T, replica string) {
	t.Helper()
	client := c.ReplicaSession(t, replica)
	_, err := client.Exec(Within(t, Timeout), "SET client_connection_check_interval = 0; BEGIN; SELECT FROM t LIMIT 1")
	if err == nil { // do not wait for the result
		client.PgConn().Frontend().SendQuery(&pgproto3.Query{String: "SELECT pg_sleep(1000)"})
		err = client.PgConn().Frontend().Flush()
	}
	if err != nil {
		t.Fatalf("read on %s: %v", replica, err)
	}
	c.MustRun(t, replica, "psql", "-d", testbed.AppDatabase, "-Xqc", "ALTER TABLE t ALTER id DROP DEFAULT")
}

// RequireNoClientErrors fails the test if the writer has seen any error.
func (c *Cluster) RequireNoClientErrors(t *testing.T, w *testbed.Writer) {
	t.Helper()
	c.AwaitCommit(t, w)
	w.WaitLateAttempts()
	failed := testbed.Failed(w.Writes())
	for _, f := range failed[:min(3, len(failed))] {
		t.Errorf("a client saw an error, via %s at %s: %v", f.Via, f.Sent.Format(time.StampMilli), f.Err)
	}
	if len(failed) > 3 {
		t.Errorf("and %d errors more", len(failed)-3)
	}
}

// RequireNoLostCommits checks that every acknowledged commit still exists.
func (c *Cluster) RequireNoLostCommits(t *testing.T) {
	t.Helper()
	lost, err := c.LostCommits(Within(t, Timeout), "n1", c.Writes)
	if err != nil {
		t.Fatal(err)
	}
	if len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d of %d acknowledged commits are lost, the first is %d",
			len(lost), len(testbed.Acked(c.Writes)), lost[0])
	}
}

// MustRun runs a pgha command that must succeed, and returns its output.
func (c *Cluster) MustRun(t *testing.T, host string, args ...string) string {
	t.Helper()
	out, err := c.Pgha(Within(t, Timeout), host, args...)
	if err != nil {
		t.Fatalf("pgha %s on %s: %v", strings.Join(args, " "), host, err)
	}
	return out
}

// MustFail runs a pgha command that must fail and print each string in wants.
func (c *Cluster) MustFail(t *testing.T, host string, args []string, wants ...string) {
	t.Helper()
	out, err := c.Host(host).Command(Within(t, Timeout), c.bin, args...).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		t.Fatalf("pgha %s on %s was not refused (%v): %s", strings.Join(args, " "), host, err, out)
	}
	for _, want := range wants {
		if !strings.Contains(string(out), want) {
			t.Errorf("pgha %s on %s does not say %q: %s", strings.Join(args, " "), host, want, out)
		}
	}
}

// ExitCode runs a pgha command and returns its exit status. It fails the test if the command did not start or was killed.
func (c *Cluster) ExitCode(t *testing.T, host string, args ...string) int {
	t.Helper()
	code, err := exitCode(c.Host(host).Command(Within(t, Timeout), c.bin, args...))
	if err != nil {
		t.Fatalf("pgha %s on %s: %v", strings.Join(args, " "), host, err)
	}
	return code
}

// cannotExecute is the lowest status with which a host's shell reports that the program did not start or was killed.
const cannotExecute = 126

// exitCode runs cmd and returns an error unless the program itself chose the exit status.
func exitCode(cmd *exec.Cmd) (int, error) {
	out, err := cmd.CombinedOutput()
	code := cmd.ProcessState.ExitCode() // -1 without a process, or after a signal
	if code < 0 || code >= cannotExecute {
		return 0, fmt.Errorf("the command did not run to its end: %w: %s", err, out)
	}
	return code, nil
}

// AwaitStatus polls host until ok accepts the status.
func (c *Cluster) AwaitStatus(t *testing.T, host, desc string, ok func(api.Status) bool) api.Status {
	t.Helper()
	s, err := c.WaitStatus(Within(t, Timeout), host, desc, ok)
	if err != nil {
		t.Fatalf("waiting on %s for %s: %v", host, desc, err)
	}
	return s
}

// Session opens a session as the application through a port of a data node.
func (c *Cluster) Session(t *testing.T, host string, port uint16) *pgx.Conn {
	t.Helper()
	pool, err := c.CA(host)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(c.Lab, pool, c.Addr(host), port)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ConnectTimeout = time.Minute
	conn, err := pgx.ConnectConfig(Within(t, Timeout), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // its host may be off by then
	return conn
}

// ReplicaSession opens a session on a replica through a host's read-only port. It retries because HAProxy routes to the primary
// until it has detected a replica.
func (c *Cluster) ReplicaSession(t *testing.T, host string) (conn *pgx.Conn) {
	t.Helper()
	err := testbed.Until(Within(t, Timeout), "port 5433 to lead to a replica", func() error {
		conn = c.Session(t, host, 5433)
		var inRecovery bool
		err := conn.QueryRow(Within(t, Timeout), "SELECT pg_is_in_recovery()").Scan(&inRecovery)
		if err == nil && !inRecovery {
			err = errors.Join(errors.New("it leads to the primary"), conn.Close(context.Background()))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// OtherDataNode returns n2 for n1 and vice versa.
func OtherDataNode(name string) string {
	nodes := []string{"n1", "n2"}
	return nodes[1-slices.Index(nodes, name)]
}

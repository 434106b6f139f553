package clustertest

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"pgha/api"
	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
	"pgha/tests/safety"
)

// Wait bounds a wait for something that takes seconds on a machine that has
// nothing else to do.
const Wait = 4 * time.Minute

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
	// Writes are those of the steps that have ended.
	Writes []testbed.Write
}

// Three makes a healthy cluster of the program bin, with an application's
// database.
func Three(t *testing.T, bin string, initArgs ...string) *Cluster {
	t.Helper()
	r := Empty(t, bin)
	r.Setup(t, func(t *testing.T) { r.Create(t, initArgs...) })
	return r
}

// Create adds the hosts, the cluster and the database of Three to an empty lab.
func (r *Cluster) Create(t *testing.T, initArgs ...string) {
	t.Helper()
	if err := r.Three(Within(t, 2*Wait), initArgs...); err != nil {
		t.Fatal(err)
	}
	if err := r.CreateApp(Within(t, Wait), "n1"); err != nil {
		t.Fatal(err)
	}
}

// NextID gives the first of many numbers that no writer has used yet.
func (r *Cluster) NextID() int64 {
	r.nextID += 1 << 32
	return r.nextID
}

// Healthy waits until every node that is up says that any one may be lost.
func (r *Cluster) Healthy(t *testing.T) api.Status {
	t.Helper()
	var s api.Status
	for _, h := range []string{"witness", "n2", "n1"} {
		var err error
		if s, err = r.WaitHealthy(Within(t, Wait), h); err != nil {
			t.Fatalf("the cluster is not healthy, asked %s: %v", h, err)
		}
	}
	return s
}

// GoesOn waits for a commit that is sent from now on.
func (r *Cluster) GoesOn(t *testing.T, w *testbed.Writer) {
	t.Helper()
	if _, err := w.WaitAck(Within(t, Wait)); err != nil {
		t.Fatal(err)
	}
}

// Brief waits for a commit that is sent from now on, and fails if there was none for much
// longer than a change of the primary takes: others have held it up.
func (r *Cluster) Brief(t *testing.T, w *testbed.Writer) {
	t.Helper()
	r.GoesOn(t, w)
	if gap, from, _ := testbed.LongestOutage(w.Writes()); gap > 20*time.Second {
		t.Errorf("nobody could write for %s from %s on", gap.Round(time.Millisecond), from.Format(time.StampMilli))
	}
}

// Report has a client compute long with the application's table on the replica, which does
// not replay meanwhile what the primary then does to the table.
func (r *Cluster) Report(t *testing.T, replica string) {
	t.Helper()
	client := r.Reader(t, replica)
	_, err := client.Exec(Within(t, Wait), "SET client_connection_check_interval = 0; BEGIN; SELECT FROM t LIMIT 1")
	if err == nil { // nobody waits for the answer
		client.PgConn().Frontend().SendQuery(&pgproto3.Query{String: "SELECT pg_sleep(1000)"})
		err = client.PgConn().Frontend().Flush()
	}
	if err != nil {
		t.Fatalf("read on %s: %v", replica, err)
	}
	r.Do(t, replica, "psql", "-d", testbed.AppDatabase, "-Xqc", "ALTER TABLE t ALTER id DROP DEFAULT")
}

// Unharmed fails if the writer has met any error.
func (r *Cluster) Unharmed(t *testing.T, w *testbed.Writer) {
	t.Helper()
	r.GoesOn(t, w)
	w.WaitLateAttempts()
	failed := testbed.Failed(w.Writes())
	for _, f := range failed[:min(3, len(failed))] {
		t.Errorf("a client saw an error, via %s at %s: %v", f.Via, f.Sent.Format(time.StampMilli), f.Err)
	}
	if len(failed) > 3 {
		t.Errorf("and %d errors more", len(failed)-3)
	}
}

// NothingLost checks that every commit that was ever acknowledged is there.
func (r *Cluster) NothingLost(t *testing.T) {
	t.Helper()
	lost, err := r.LostCommits(Within(t, Wait), "n1", r.Writes)
	if err != nil {
		t.Fatal(err)
	}
	if len(lost) > 0 {
		safety.LostCommits.Errorf(t, "%d of %d acknowledged commits are lost, the first is %d", len(lost), len(testbed.Acked(r.Writes)), lost[0])
	}
}

// Do runs a pgha command that must succeed, and returns what it printed.
func (r *Cluster) Do(t *testing.T, host string, args ...string) string {
	t.Helper()
	out, err := r.Pgha(Within(t, Wait), host, args...)
	if err != nil {
		t.Fatalf("pgha %s on %s: %v", strings.Join(args, " "), host, err)
	}
	return out
}

// Refused runs a pgha command that must fail, and say each of the words.
func (r *Cluster) Refused(t *testing.T, host string, args []string, words ...string) {
	t.Helper()
	out, err := r.Host(host).Command(Within(t, Wait), r.bin, args...).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		t.Fatalf("pgha %s on %s was not refused (%v): %s", strings.Join(args, " "), host, err, out)
	}
	for _, word := range words {
		if !strings.Contains(string(out), word) {
			t.Errorf("pgha %s on %s does not say %q: %s", strings.Join(args, " "), host, word, out)
		}
	}
}

// ExitCode runs a pgha command for its exit status.
func (r *Cluster) ExitCode(t *testing.T, host string, args ...string) int {
	t.Helper()
	var exit interface{ ExitCode() int }
	if err := r.Host(host).Command(Within(t, Wait), r.bin, args...).Run(); errors.As(err, &exit) {
		return exit.ExitCode()
	}
	return 0
}

// Await asks host until ok accepts the status.
func (r *Cluster) Await(t *testing.T, host, what string, ok func(api.Status) bool) api.Status {
	t.Helper()
	s, err := r.WaitStatus(Within(t, Wait), host, what, ok)
	if err != nil {
		t.Fatalf("waiting on %s for %s: %v", host, what, err)
	}
	return s
}

// Session opens a session as the application through a port of a data node.
func (r *Cluster) Session(t *testing.T, host string, port uint16) *pgx.Conn {
	t.Helper()
	pool, err := r.CA(host)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(r.Lab, pool, r.Addr(host), port)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ConnectTimeout = time.Minute
	conn, err := pgx.ConnectConfig(Within(t, Wait), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // its host may be off by then
	return conn
}

// Reader is a session on a replica, through the port for reading of a host's HAProxy. That
// leads to the primary as long as it has noticed no replica.
func (r *Cluster) Reader(t *testing.T, host string) (conn *pgx.Conn) {
	t.Helper()
	err := testbed.Until(Within(t, Wait), "port 5433 to lead to a replica", func() error {
		conn = r.Session(t, host, 5433)
		var is bool
		err := conn.QueryRow(Within(t, Wait), "SELECT pg_is_in_recovery()").Scan(&is)
		if err == nil && !is {
			err = errors.Join(errors.New("it leads to the primary"), conn.Close(context.Background()))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// Other is the data node that is not this one.
func Other(name string) string {
	nodes := []string{"n1", "n2"}
	return nodes[1-slices.Index(nodes, name)]
}

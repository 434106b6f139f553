//go:build full

package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// stepTimeout limits a wait that takes seconds on an idle machine.
const stepTimeout = 4 * time.Minute

var clusterHosts = []string{"n1", "n2", "witness"}

// threeNodeCluster is the cluster of TestThree, with the clients of the current scenario.
type threeNodeCluster struct {
	*clustertest.Cluster
	writers   []*testbed.Writer
	recorders []*recorder
}

func mustFindMember(t *testing.T, s api.Status, name string) api.MemberStatus {
	t.Helper()
	i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name })
	if i < 0 {
		t.Fatalf("status knows no member %s: %s", name, testbed.FormatMembers(s))
	}
	return s.Members[i]
}

// replicaOf returns the data node that is not the primary.
func replicaOf(s api.Status) string {
	if s.Leader == "n1" {
		return "n2"
	}
	return "n1"
}

// startWriter starts a client that writes through HAProxy on hosts, and waits for its first commit.
func (c *threeNodeCluster) startWriter(t *testing.T, hosts ...string) *testbed.Writer {
	t.Helper()
	w, err := c.StartWriter(t.Context(), c.NextID(), hosts...)
	if err != nil {
		t.Fatal(err)
	}
	c.writers = append(c.writers, w)
	t.Cleanup(func() { w.Stop() })
	c.AwaitCommit(t, w)
	return w
}

// stopAndCheckWrites stops all writers and recorders and checks that every commit ever acknowledged is present.
func (c *threeNodeCluster) stopAndCheckWrites(t *testing.T) {
	t.Helper()
	for _, w := range c.writers {
		c.Writes = append(c.Writes, w.Stop()...)
	}
	for _, r := range c.recorders {
		r.stop()
		for _, row := range r.ackedRows() {
			c.Writes = append(c.Writes, testbed.Write{ID: row.id, Via: row.host, Sent: row.sent, At: row.acked})
		}
	}
	c.writers, c.recorders = nil, nil
	c.RequireNoLostCommits(t)
}

// connect opens a session as the application, with a connection configuration
// that the caller may change.
func (c *threeNodeCluster) connect(t *testing.T, host string, port uint16, configure func(*pgx.ConnConfig)) (*pgx.Conn, error) {
	t.Helper()
	pool, err := c.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(c.Lab, pool, c.Addr(host), port)
	if err != nil {
		t.Fatal(err)
	}
	if configure != nil {
		configure(cfg)
	}
	conn, err := pgx.ConnectConfig(timeoutCtx(t, stepTimeout), cfg)
	if err == nil {
		t.Cleanup(func() { _ = conn.Close(context.Background()) }) // its host may be off by then
	}
	return conn, err
}

// report fetches a node's report from its daemon.
func (c *threeNodeCluster) report(ctx context.Context, host string) (api.Report, error) {
	paths := config.DefaultPaths()
	paths.Run = c.Host(host).Path(paths.Run)
	return api.NewLocal(paths).Report(ctx)
}

// awaitChild waits until the daemon reports that the named child is running and satisfies ok.
func (c *threeNodeCluster) awaitChild(t *testing.T, host, name, desc string, ok func(api.ChildReport) bool) api.ChildReport {
	t.Helper()
	var found api.ChildReport
	err := testbed.Until(timeoutCtx(t, stepTimeout), name+" on "+host+" "+desc, func() error {
		r, err := c.report(t.Context(), host)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(r.Children, func(k api.ChildReport) bool { return k.Name == name })
		if i < 0 {
			return fmt.Errorf("it has no child %s", name)
		}
		if found = r.Children[i]; found.State != "running" || !ok(found) {
			return fmt.Errorf("it is %+v", found)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// nodePIDs holds the PIDs of a data node's processes, in the host's PID namespace.
type nodePIDs struct {
	Patroni, Postmaster, HAProxy int
	Workers                      []int // HAProxy workers
}

func (c *threeNodeCluster) pids(t *testing.T, host string) nodePIDs {
	t.Helper()
	alive := func(api.ChildReport) bool { return true }
	p := nodePIDs{
		Patroni: c.awaitChild(t, host, "patroni", "to run", alive).PID,
		HAProxy: c.awaitChild(t, host, "haproxy", "to run", alive).PID,
	}
	files, err := filepath.Glob(c.Host(host).Path("/var/lib/pgha/postgres/*/data/postmaster.pid"))
	if err != nil || len(files) != 1 {
		t.Fatalf("find the postmaster's pid file on %s: %v, %v", host, files, err)
	}
	text, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	if p.Postmaster, err = strconv.Atoi(line); err != nil {
		t.Fatalf("read %s: %v", files[0], err)
	}
	procs, err := c.Host(host).Processes()
	if err != nil {
		t.Fatal(err)
	}
	master, postmaster := 0, false
	for _, proc := range procs {
		if proc.NSPID == p.HAProxy {
			master = proc.PID
		}
		postmaster = postmaster || proc.NSPID == p.Postmaster && proc.Comm == "postgres"
	}
	for _, proc := range procs {
		if proc.PPID == master && proc.Comm == "haproxy" {
			p.Workers = append(p.Workers, proc.NSPID)
		}
	}
	if !postmaster || len(p.Workers) == 0 {
		t.Fatalf("on %s PostgreSQL or HAProxy does not run as its pid file says: %+v", host, p)
	}
	return p
}

// recorder detects split-brain by continuously trying to write to PostgreSQL on each data node. It connects from the node's own
// host, bypassing HAProxy and any partition. A real client could have made any write that succeeds.
type recorder struct {
	stop func() // blocks until writing has stopped

	mu   sync.Mutex
	rows []ackedRow
}

// startRecorder starts a recorder. Its rows are included in the check for lost commits.
func (c *threeNodeCluster) startRecorder(t *testing.T) *recorder {
	t.Helper()
	pool, err := c.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	r := &recorder{}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var wg sync.WaitGroup
	for _, name := range []string{"n1", "n2"} {
		cfg, err := testbed.AppConfig(c.Lab, pool, c.Addr(name), 5442)
		if err != nil {
			t.Fatal(err)
		}
		h := c.Host(name)
		cfg.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) { return h.Dial(ctx, network, addr) }
		firstID := c.NextID()
		wg.Go(func() { r.run(ctx, h.Name(), cfg, firstID) })
	}
	r.stop = func() {
		cancel()
		wg.Wait()
	}
	c.recorders = append(c.recorders, r)
	t.Cleanup(r.stop)
	// The history must include the current primary.
	err = testbed.Until(timeoutCtx(t, stepTimeout), "a recorded row", func() error {
		if len(r.ackedRows()) == 0 {
			return errors.New("there is none")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// run writes to one PostgreSQL until ctx ends.
func (r *recorder) run(ctx context.Context, host string, cfg *pgx.ConnConfig, id int64) {
	var conn *pgx.Conn
	for ; ctx.Err() == nil; id++ {
		row := ackedRow{host: host, id: id, sent: time.Now()}
		err := row.insert(ctx, &conn, cfg)
		row.acked = time.Now()
		pause := 50 * time.Millisecond
		if err == nil {
			pause = 10 * time.Millisecond
			r.mu.Lock()
			r.rows = append(r.rows, row)
			r.mu.Unlock()
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	if conn != nil {
		_ = conn.Close(context.WithoutCancel(ctx)) // the server may be down
	}
}

// insert writes the row, reusing *conn until it fails.
func (row *ackedRow) insert(ctx context.Context, conn **pgx.Conn, cfg *pgx.ConnConfig) (err error) {
	const insert = `INSERT INTO t (id) VALUES ($1) RETURNING ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int`
	attemptCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if *conn == nil {
		if *conn, err = pgx.ConnectConfig(attemptCtx, cfg); err != nil {
			*conn = nil
			return err
		}
	}
	if err = (*conn).QueryRow(attemptCtx, insert, row.id).Scan(&row.timeline); err != nil {
		closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
		defer cancel()
		_ = (*conn).Close(closeCtx) // the server may be down
		*conn = nil
	}
	return err
}

func (r *recorder) ackedRows() []ackedRow {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.rows)
}

// finish waits until the current primary has acknowledged a row, stops the recorder and returns the sequence of primaries. It
// fails the test on split-brain.
func (r *recorder) finish(t *testing.T, current primaryTerm) []primaryTerm {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, stepTimeout),
		fmt.Sprintf("a row of %s on timeline %d", current.host, current.timeline), func() error {
			rows := r.ackedRows()
			if !slices.ContainsFunc(rows, func(row ackedRow) bool { return row.host == current.host && row.timeline == current.timeline }) {
				return fmt.Errorf("none of %d rows is", len(rows))
			}
			return nil
		})
	if err != nil {
		t.Error(err)
	}
	r.stop()
	order, err := primaryHistory(r.ackedRows())
	if err != nil {
		safety.SplitBrain.Fatalf(t, "%v", err)
	}
	return order
}

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

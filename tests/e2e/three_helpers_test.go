//go:build full

package e2e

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
	"pgha/internal/lab/testbed"
	"pgha/internal/model/config"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

// trioWait bounds a wait for something that takes seconds on a machine that
// has nothing else to do.
const trioWait = 4 * time.Minute

var trioHosts = []string{"n1", "n2", "witness"}

// trio is the cluster of TestThree, with those who write to it in the step that runs.
type trio struct {
	*clustertest.Cluster
	writers   []*testbed.Writer
	recorders []*recorder
}

// trioMember returns a member's entry.
func trioMember(t *testing.T, s api.Status, name string) api.MemberStatus {
	t.Helper()
	i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == name })
	if i < 0 {
		t.Fatalf("status knows no member %s: %s", name, testbed.FormatMembers(s))
	}
	return s.Members[i]
}

// replicaOf names the data node that is not the primary.
func replicaOf(s api.Status) string {
	if s.Leader == "n1" {
		return "n2"
	}
	return "n1"
}

// writer starts an application that writes through the hosts' HAProxies, and
// waits for its first commit.
func (c *trio) writer(t *testing.T, hosts ...string) *testbed.Writer {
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

// nothingLost ends all writers and recorders and checks that every commit that was ever
// acknowledged is there.
func (c *trio) nothingLost(t *testing.T) {
	t.Helper()
	for _, w := range c.writers {
		c.Writes = append(c.Writes, w.Stop()...)
	}
	for _, r := range c.recorders {
		r.stop()
		for _, k := range r.taken() {
			c.Writes = append(c.Writes, testbed.Write{ID: k.id, Via: k.host, Sent: k.sent, At: k.at})
		}
	}
	c.writers, c.recorders = nil, nil
	c.RequireNoLostCommits(t)
}

// connect opens a session as the application, with a connection configuration
// that the caller may change.
func (c *trio) connect(t *testing.T, host string, port uint16, change func(*pgx.ConnConfig)) (*pgx.Conn, error) {
	t.Helper()
	pool, err := c.CA("n1")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := testbed.AppConfig(c.Lab, pool, c.Addr(host), port)
	if err != nil {
		t.Fatal(err)
	}
	if change != nil {
		change(cfg)
	}
	conn, err := pgx.ConnectConfig(within(t, trioWait), cfg)
	if err == nil {
		t.Cleanup(func() { _ = conn.Close(context.Background()) }) // its host may be off by then
	}
	return conn, err
}

// report asks the daemon of host what it knows of itself.
func (c *trio) report(ctx context.Context, host string) (api.Report, error) {
	paths := config.DefaultPaths()
	paths.Run = c.Host(host).Path(paths.Run)
	return api.NewLocal(paths).Report(ctx)
}

// child waits until the daemon of host says that its child runs and that ok.
func (c *trio) child(t *testing.T, host, name, what string, ok func(api.ChildReport) bool) api.ChildReport {
	t.Helper()
	var found api.ChildReport
	err := testbed.Until(within(t, trioWait), name+" on "+host+" "+what, func() error {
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

// trioPIDs are the process ids, on its own host, of what runs on a data node.
type trioPIDs struct {
	Patroni, Postmaster, HAProxy int
	Workers                      []int // of HAProxy
}

func (c *trio) pids(t *testing.T, host string) trioPIDs {
	t.Helper()
	alive := func(api.ChildReport) bool { return true }
	p := trioPIDs{
		Patroni: c.child(t, host, "patroni", "to run", alive).PID,
		HAProxy: c.child(t, host, "haproxy", "to run", alive).PID,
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
	for _, k := range procs {
		if k.NSPID == p.HAProxy {
			master = k.PID
		}
		postmaster = postmaster || k.NSPID == p.Postmaster && k.Comm == "postgres"
	}
	for _, k := range procs {
		if k.PPID == master && k.Comm == "haproxy" {
			p.Workers = append(p.Workers, k.NSPID)
		}
	}
	if !postmaster || len(p.Workers) == 0 {
		t.Fatalf("on %s PostgreSQL or HAProxy does not run as its pid file says: %+v", host, p)
	}
	return p
}

// recorder tries all the time to write to the PostgreSQL of each data node,
// past HAProxy and from the node's own host, where no cut link is in the way:
// what it was able to do is what somebody could have done.
type recorder struct {
	stop func() // waits for the end

	mu   sync.Mutex
	rows []took
}

// record starts a recorder. Its rows are among those that must not be lost.
func (c *trio) record(t *testing.T) *recorder {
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
		first := c.NextID()
		wg.Go(func() { r.run(ctx, h.Name(), cfg, first) })
	}
	r.stop = func() {
		cancel()
		wg.Wait()
	}
	c.recorders = append(c.recorders, r)
	t.Cleanup(r.stop)
	// Who is the primary now is part of what is recorded.
	err = testbed.Until(within(t, trioWait), "a recorded row", func() error {
		if len(r.taken()) == 0 {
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
		k := took{host: host, id: id, sent: time.Now()}
		err := k.insert(ctx, &conn, cfg)
		k.at = time.Now()
		pause := 50 * time.Millisecond
		if err == nil {
			pause = 10 * time.Millisecond
			r.mu.Lock()
			r.rows = append(r.rows, k)
			r.mu.Unlock()
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
	if conn != nil {
		_ = conn.Close(context.WithoutCancel(ctx)) // its server may be gone
	}
}

// insert writes the row, on a connection that is kept until it fails.
func (k *took) insert(ctx context.Context, conn **pgx.Conn, cfg *pgx.ConnConfig) (err error) {
	const insert = `INSERT INTO t (id) VALUES ($1) RETURNING ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int`
	try, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if *conn == nil {
		if *conn, err = pgx.ConnectConfig(try, cfg); err != nil {
			*conn = nil
			return err
		}
	}
	if err = (*conn).QueryRow(try, insert, k.id).Scan(&k.timeline); err != nil {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
		defer cancel()
		_ = (*conn).Close(end) // likewise
		*conn = nil
	}
	return err
}

func (r *recorder) taken() []took {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.rows)
}

// reigns waits until the primary of today has taken a row, ends the recorder
// and returns who was the primary; it fails the test if two were at once.
func (r *recorder) reigns(t *testing.T, today turn) []turn {
	t.Helper()
	err := testbed.Until(within(t, trioWait), fmt.Sprintf("a row of %s on timeline %d", today.host, today.timeline), func() error {
		rows := r.taken()
		if !slices.ContainsFunc(rows, func(k took) bool { return k.host == today.host && k.timeline == today.timeline }) {
			return fmt.Errorf("none of %d rows is", len(rows))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	r.stop()
	order, err := turns(r.taken())
	if err != nil {
		safety.TwoPrimaries.Fatalf(t, "%v", err)
	}
	return order
}

// trioDial connects from some place of the lab.
type trioDial func(ctx context.Context, network, addr string) (net.Conn, error)

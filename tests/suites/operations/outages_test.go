//go:build full && extended

package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

// TestOutages causes outages that involve no failed host. Status and a notification must name the cause, and the printed remedy
// must work. The other outages of this kind have their tests elsewhere:
//
//	writes stopped by wraparound      TestEveryOutage
//	orphaned prepared transaction     TestEveryOutage
//	multixact members                 TestMultiXactMembers in internal/daemon/workload
//	abandoned slot                    TestThree/alerts in tests/suites/bootstrap; TestHolders in internal/daemon/workload
//	integer key, invalid index        TestSchemaOutages
//	no free connection slot           TestTop/no_free_slot
//	the same after a failover         TestRejoinWithFullSlots
//	temporary files                   TestDiskPressure in tests/suites/notify
//	log flood                         TestLogLimit
//	broken archive                    only its rules: api/backups_test.go, and TestRulesFire in assets
//	statistics after a switchover     TestAnalyzeAfterPromotionCountsDeadRows in internal/pg/maintain
func TestOutages(t *testing.T) {
	r := newOutageRig(t, clustertest.Shared(t, bin))
	r.checkOutages(t)
}

// cardNumber appears in statements, and must not leave the node.
const cardNumber = "card-4711"

// outageRig is a cluster whose notifications the test receives.
type outageRig struct {
	*clustertest.Cluster
	primary, replica string

	mu       sync.Mutex
	received []api.Notification
}

// outage is a state that an application has caused.
type outage struct {
	name  string
	code  api.Code
	names []string // parts of the message
	// checkCured verifies what a client sees after the remedy.
	checkCured func(*testing.T)
}

func newOutageRig(t *testing.T, c *clustertest.Cluster) *outageRig {
	r := &outageRig{Cluster: c, primary: c.AwaitHealthy(t).Leader}
	r.replica = clustertest.OtherDataNode(r.primary)
	const address = "127.0.0.1:8099"
	server := &http.Server{Handler: http.HandlerFunc(r.receive), ReadHeaderTimeout: waitTimeout}
	t.Cleanup(func() { _ = server.Close() })
	for _, host := range []string{r.primary, r.replica} {
		var l net.Listener
		must.Succeed(t, c.Host(host).InNetwork(func() (err error) {
			l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", address)
			return err
		}))
		go func() { _ = server.Serve(l) }()
	}
	file := filepath.Join(t.TempDir(), "url")
	must.Succeed(t, os.WriteFile(file, []byte("http://"+address+"/outages\n"), 0o600))
	c.MustRun(t, r.primary, "notify", "add", "webhook", "--name", "outages", "--url-file", file)
	return r
}

func (r *outageRig) receive(_ http.ResponseWriter, req *http.Request) {
	var m api.Notification
	if json.NewDecoder(req.Body).Decode(&m) == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.received = append(r.received, m)
	}
}

// checkOutages starts all outages before it waits for any, because a notification takes minutes. It removes the rig's target.
func (r *outageRig) checkOutages(t *testing.T, more ...func(*testing.T) outage) {
	r.Query(t, r.primary, "CREATE SCHEMA outages AUTHORIZATION "+testbed.AppUser)
	r.MustRun(t, r.primary, "config", "set", "--yes", "postgresql.vacuum_freeze_table_age=1000") // spares the wait of an hour
	crashes := r.crashReplica(t)
	outages := []outage{r.holdSnapshotOnReplica(t), r.queueBehindMigration(t)}
	for _, start := range more {
		outages = append(outages, start(t))
	}
	outages = append(outages, r.fillConnections(t))
	r.Query(t, r.primary, `DO 'BEGIN SET synchronous_commit = off; FOR i IN 1..1100 LOOP PERFORM txid_current(); COMMIT; END LOOP; END';`)
	r.Query(t, r.primary, "CREATE TABLE outages.newest ()") // tells the replica of these transactions
	for _, o := range append(outages, crashes) {
		r.awaitNamed(t, o)
		r.awaitNotification(t, "problem", o.names...)
	}
	for _, o := range outages {
		t.Run(o.name, func(t *testing.T) { r.cure(t, o) })
	}
	t.Run(crashes.name, func(t *testing.T) {
		if log := r.runRemedy(t, r.awaitNamed(t, crashes)); !strings.Contains(log, cardNumber) {
			t.Errorf("the log lacks the statement:\n%s", log)
		}
		r.MustRun(t, r.primary, "restart", "--yes", r.replica)
	})
	t.Run("wraparound", func(t *testing.T) {
		app := r.Session(t, r.primary, 5432)
		o := r.ageTemporaryTable(t, app, 1_100_000_000)
		named := r.awaitNamed(t, o)
		execInSession(t, app, "DISCARD TEMP") // as the advised reconnect does
		r.runRemedy(t, named)
		o.checkCured(t)
	})
	r.Query(t, r.primary, "DROP SCHEMA outages CASCADE")
	r.MustRun(t, r.primary, "config", "unset", "--yes", "postgresql.vacuum_freeze_table_age")
	r.MustRun(t, r.primary, "notify", "remove", "--yes", "outages")
	if leader := r.AwaitHealthy(t).Leader; leader != r.primary {
		t.Errorf("the primary has moved to %s", leader)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if sent := fmt.Sprint(r.received); strings.Contains(sent, cardNumber) {
		t.Errorf("a notification contains a statement: %s", sent)
	}
}

func mentionsAll(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

func (o outage) matches(c api.Condition) bool {
	return c.Code == o.code && mentionsAll(c.Message, o.names)
}

func (r *outageRig) awaitNamed(t *testing.T, o outage) api.Condition {
	t.Helper()
	s := r.AwaitStatus(t, "witness", o.name, func(s api.Status) bool {
		return s.Health == api.Degraded && slices.ContainsFunc(s.Conditions, o.matches)
	})
	c := s.Conditions[slices.IndexFunc(s.Conditions, o.matches)]
	t.Log(c)
	return c
}

func (r *outageRig) awaitNotification(t *testing.T, kind string, parts ...string) {
	t.Helper()
	clustertest.AwaitTrue(t, fmt.Sprint("a notification with ", parts), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return slices.ContainsFunc(r.received, func(m api.Notification) bool { return m.Kind == kind && mentionsAll(m.Text, parts) })
	})
}

func (r *outageRig) cure(t *testing.T, o outage) {
	r.runRemedy(t, r.awaitNamed(t, o))
	o.checkCured(t)
}

func (r *outageRig) runRemedy(t *testing.T, c api.Condition) string {
	t.Helper()
	_, command, found := strings.Cut(c.Remedy, "pgha ")
	if !found {
		t.Fatalf("no command in %q", c.Remedy)
	}
	return r.shell(t, "pgha "+command)
}

// shell runs a script on the primary's host, and answers the prompt of pgha top.
func (r *outageRig) shell(t *testing.T, script string) string {
	t.Helper()
	prelude := `pgha() { if [ "$1" = top ]; then set -- "$@" --yes; fi; ` + bin + ` "$@"; }; `
	out, err := r.Host(r.primary).Command(timeoutCtx(t, waitTimeout), "sh", "-ec", prelude+script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

func execInSession(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	_, err := conn.Exec(timeoutCtx(t, waitTimeout), sql)
	must.Succeed(t, err)
}

func sessionName(conn *pgx.Conn) string { return fmt.Sprintf("session %d ", conn.PgConn().PID()) }

// crashReplica spares the primary, whose recovery on a busy machine can be slow enough for a failover.
func (r *outageRig) crashReplica(t *testing.T) outage {
	var postmaster string
	for total, inRow := 1, 0; inRow < 3; total++ {
		r.AwaitHealthy(t)
		victim := r.ReplicaSession(t, r.replica)
		var started string
		must.Succeed(t, victim.QueryRow(t.Context(), "SELECT pg_postmaster_start_time()::text -- "+cardNumber).Scan(&started))
		if started != postmaster {
			postmaster, inRow = started, 0
		}
		inRow++
		pid := int(victim.PgConn().PID())
		must.Succeed(t, r.Host(r.replica).Kill(pid, syscall.SIGKILL))
		cause := fmt.Sprintf("(PID %d) was terminated by signal 9", pid)
		r.awaitNotification(t, "emergency", cause, "pgha logs postgres")
		if events := r.MustRun(t, r.primary, "events"); strings.Count(events, "PostgreSQL crashed") < total {
			t.Fatalf("crash %d has no event:\n%s", total, events)
		}
	}
	wait.Until(t, "the replica's recovery", func() bool { return r.ExitCode(t, r.replica, "psql", "--node", r.replica, "-c", "") == 0 })
	return outage{name: "crashes", code: api.CodePostgresCrashes, names: []string{"times within an hour", "signal 9"}}
}

func (r *outageRig) holdSnapshotOnReplica(t *testing.T) outage {
	reader := r.ReplicaSession(t, r.replica)
	execInSession(t, reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT '"+cardNumber+"'")
	names := []string{"reader on the replica", sessionName(reader), `database "app"`}
	return outage{"reader on the replica", api.CodeVacuumHeldBack, names, func(t *testing.T) {
		wait.Until(t, "the end of the reader", func() bool { return reader.Ping(t.Context()) != nil })
	}}
}

func (r *outageRig) queueBehindMigration(t *testing.T) outage {
	blocker := r.Session(t, r.primary, 5432)
	execInSession(t, blocker, "CREATE TABLE outages.queued (card text)")
	execInSession(t, blocker, "BEGIN; SELECT '"+cardNumber+"' FROM outages.queued")
	statements := []string{"ALTER TABLE outages.queued ADD note text", "INSERT INTO outages.queued VALUES ('" + cardNumber + "')"}
	results := make(chan error, len(statements))
	for i, sql := range statements {
		conn := r.Session(t, r.primary, 5432)
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() {
			_, err := conn.Exec(t.Context(), sql)
			results <- err
		})
		wait.Until(t, "the statement to wait", func() bool {
			return r.Query(t, r.primary, "SELECT count(*) FROM pg_locks WHERE NOT granted") == fmt.Sprint(i+1)
		})
	}
	return outage{"lock queue", api.CodeLockQueue, []string{"lock queue", `database "app"`, sessionName(blocker)}, func(t *testing.T) {
		wait.Until(t, "the end of the queue", func() bool { return len(results) == len(statements) })
		for range statements {
			must.Succeed(t, <-results)
		}
	}}
}

func (r *outageRig) fillConnections(t *testing.T) outage {
	first := r.Session(t, r.primary, 5432)
	var missing int
	must.Succeed(t, first.QueryRow(t.Context(),
		"SELECT current_setting('max_connections')::int * 87 / 100 - sum(numbackends) FROM pg_stat_database").Scan(&missing))
	for range missing {
		conn, err := pgx.ConnectConfig(timeoutCtx(t, waitTimeout), first.Config())
		must.Succeed(t, err)
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
	}
	return outage{"connections", api.CodeConnectionsHigh, []string{"connection slots", `user "app" has`}, func(t *testing.T) {
		wait.Until(t, "the end of the idle sessions", func() bool { return first.Ping(t.Context()) != nil })
	}}
}

// ageTemporaryTable gives the catalog the state that it would have after so many transactions.
func (r *outageRig) ageTemporaryTable(t *testing.T, app *pgx.Conn, age int) outage {
	execInSession(t, app, "CREATE TEMP TABLE scratch_rows (i int)")
	r.Query(t, r.primary, fmt.Sprintf(`DO $$DECLARE old xid := ((txid_current() - %d) & 4294967295)::text; BEGIN
		UPDATE pg_class SET relfrozenxid = old WHERE relname = 'scratch_rows';
		UPDATE pg_database SET datfrozenxid = old WHERE datname = current_database(); END$$`, age))
	return outage{"wraparound", api.CodeWraparound, []string{"wraparound", "temporary table", "scratch_rows"}, func(t *testing.T) {
		if young := r.Query(t, r.primary, "SELECT max(age(datfrozenxid)) < 1e8 FROM pg_database"); young != "t" {
			t.Error("the database is still old")
		}
	}}
}

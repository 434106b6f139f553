//go:build full

package faults

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

var commitFaults = []fault{
	{
		name: "commit-cancelled", description: "the primary is cut off from the other nodes, and clients cancel their waiting commits",
		quick: true, expect: expectFailover, maxGap: maxFailoverGap, inject: cancelCommits,
	},
	{
		name: "replay-blocked", description: "the primary's host loses power while a local query blocks replay on the replica",
		expect: expectFailover, maxGap: maxFailoverGap, inject: blockReplay,
	},
	{
		name: "strict", description: "in strict mode the primary's host loses power; writes wait until it returns",
		quick: true, expect: expectEither, maxGap: 2 * waitTimeout, script: loseHostInStrictMode,
	},
	{
		name: "slots-full-strict", description: "the same, while waiting commits occupy all connection slots",
		expect: expectEither, maxGap: 2 * waitTimeout, script: fillSlotsInStrictMode,
	},
}

// openSession connects as the application through a node's port 5432.
func (r *trial) openSession(host string) *pgx.Conn {
	r.Helper()
	conn, err := pgx.ConnectConfig(timeoutContext(r.T, waitTimeout), r.mustTarget(host, readWritePort, r.Lab.Dial).Config)
	r.must(err)
	r.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	return conn
}

// startCommit inserts a row in the background, and delivers the client's result.
func (r *trial) startCommit(conn *pgx.Conn) <-chan error {
	result, ctx := make(chan error, 1), timeoutContext(r.T, waitTimeout)
	go func() {
		_, err := conn.Exec(ctx, fmt.Sprintf("INSERT INTO fault_rows VALUES (%d)", r.ids.Add(1)))
		result <- err
	}()
	return result
}

func (r *trial) configure(host string, args ...string) {
	r.Helper()
	_, err := r.Pgha(timeoutContext(r.T, waitTimeout), host, append([]string{"config", args[0], "--yes"}, args[1:]...)...)
	r.must(err)
}

// waitUntilTrue waits until a superuser's query returns true on a node.
func (r *trial) waitUntilTrue(host, query string) {
	r.Helper()
	r.waitFor(query, func() error {
		out, err := r.execSQL(timeoutContext(r.T, waitTimeout), host, "RESET ROLE", query)
		if err == nil && strings.TrimSpace(out) != "t" {
			return fmt.Errorf("got %q", out)
		}
		return err
	})
}

func cancelCommits(r *trial) func() {
	byDriver, bySQL, admin := r.openSession(r.primary), r.openSession(r.primary), r.openSession(r.primary)
	healWitness, healReplica := r.partition(r.primary, "witness"), r.partition(r.primary, r.replica)
	r.injectedAt = r.history.Now()
	results := map[string]<-chan error{"a cancel request": r.startCommit(byDriver), "pg_cancel_backend": r.startCommit(bySQL)}
	r.holdFault(time.Second) // the clients' timeout, shorter than the lease
	ctx := timeoutContext(r.T, 5*time.Second)
	_, err := admin.Exec(ctx, fmt.Sprintf("SELECT pg_cancel_backend(%d)", bySQL.PgConn().PID()))
	r.Logf("errors of the cancellations, which race with the fencing: %v", errors.Join(err, byDriver.PgConn().CancelRequest(ctx)))
	return func() {
		healWitness()
		healReplica()
		for method, result := range results {
			// Not a safety failure: on an overloaded machine the documented window can exceed the clients' timeout.
			if <-result == nil {
				r.Errorf("after %s, the isolated primary acknowledged a commit", method)
			}
		}
	}
}

func blockReplay(r *trial) func() {
	r.configure(r.primary, "set", "postgresql.max_standby_streaming_delay=-1")
	_, err := r.execSQL(timeoutContext(r.T, waitTimeout), r.primary, "CREATE TABLE report ()")
	r.must(err)
	r.waitUntilTrue(r.replica, "SELECT count(*) = 0 FROM report")
	dump := r.Host(r.replica).Command(timeoutContext(r.T, waitTimeout), "psql", "-h", "/run/pgha/postgres", "-p", "5442", "-U", "postgres",
		"-c", "SET statement_timeout = 0", "-c",
		"BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE report; SELECT pg_sleep(600)", testbed.AppDatabase)
	r.must(dump.Start())
	r.waitUntilTrue(r.replica, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
	_, err = r.execSQL(timeoutContext(r.T, waitTimeout), r.primary, "DROP TABLE report")
	r.must(err)
	r.waitUntilTrue(r.replica, "SELECT wait_event_type = 'Lock' FROM pg_stat_activity WHERE backend_type = 'startup'")
	r.powerOff(r.primary)
	return func() {
		if dump.Wait() == nil {
			r.Error("the blocking query was not ended")
		}
		r.configure(r.replica, "unset", "postgresql.max_standby_streaming_delay")
		r.powerOn(r.primary)
	}
}

func fillSlotsInStrictMode(r *trial) {
	r.configure(r.primary, "set", "strict=on")
	r.stopClients()
	r.powerOff(r.primary)
	r.waitUntilTrue(r.replica, "SELECT NOT pg_is_in_recovery()")
	var waiting []<-chan error
	var conns []*pgx.Conn
	for {
		conn, err := pgx.ConnectConfig(timeoutContext(r.T, waitTimeout), r.mustTarget(r.replica, readWritePort, r.Lab.Dial).Config)
		if err != nil && strings.Contains(err.Error(), "53300") { // too_many_connections
			break
		}
		r.must(err)
		conns, waiting = append(conns, conn), append(waiting, r.startCommit(conn))
	}
	r.powerOn(r.primary)
	for i, result := range waiting {
		r.must(<-result)
		r.must(conns[i].Close(r.Context()))
	}
	r.configure(r.replica, "unset", "strict")
}

func loseHostInStrictMode(r *trial) {
	r.configure(r.primary, "set", "strict=on")
	r.powerOff(r.primary)
	_, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), r.replica, "status to explain the waiting writes", func(s api.Status) bool {
		return s.Leader == r.replica && s.Conditions.Has(api.CodeStrictWritesWait) && !s.Promise.AtRisk &&
			strings.Contains(strings.Join(s.ToDo, "\n"), "pgha config set strict=off")
	})
	r.must(err)
	r.waitUntilTrue(r.replica, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
	r.stopClients()
	for _, op := range r.history.Ops() {
		if op.Kind == Append && op.Outcome == Acknowledged && op.Server == r.replica {
			safety.LostCommits.Fatalf(r.T, "in strict mode, %s acknowledged row %d alone", r.replica, op.ID)
		}
	}
	if _, err := r.Pgha(timeoutContext(r.T, waitTimeout), r.replica, "user", "create", "late"); err == nil ||
		!strings.Contains(err.Error(), "strict=off") {
		r.Errorf("pgha user create: %v, want a refusal that names the setting", err)
	}

	// With Patroni's own strict mode, this receiver on the primary's host would confirm commits.
	ctx, stopReceiver := context.WithCancel(r.Context())
	defer stopReceiver()
	receiver := r.Host(r.replica).CommandAs(ctx, "postgres", "sh", "-c",
		`exec pg_receivewal --synchronous -h /run/pgha/postgres -p 5442 -U "$0" -D "$(mktemp -d -p /run/pgha/postgres)"`, patroni.ReplicationUser)
	r.must(receiver.Start())
	r.waitUntilTrue(r.replica, "SELECT count(*) > 0 FROM pg_stat_replication WHERE application_name = 'pg_receivewal' AND flush_lsn IS NOT NULL")
	waitingCommit := func() (*pgx.Conn, <-chan error) {
		conn := r.openSession(r.replica)
		_, err := conn.Exec(r.Context(), "SET client_min_messages = error") // no warning precedes the reply
		r.must(err)
		result := r.startCommit(conn)
		r.waitUntilTrue(r.replica, fmt.Sprintf("SELECT wait_event = 'SyncRep' AND query_start < now() - interval '3 s' "+
			"FROM pg_stat_activity WHERE pid = %d", conn.PgConn().PID()))
		return conn, result
	}
	conn, cancelled := waitingCommit()
	r.must(conn.PgConn().CancelRequest(r.Context()))
	if err := <-cancelled; err == nil || errors.Is(err, context.DeadlineExceeded) {
		r.Errorf("a cancelled commit ended with %v, want a closed connection", err)
	}
	stopReceiver()
	_ = receiver.Wait()

	_, lifted := waitingCommit()
	r.configure(r.replica, "set", "strict=off")
	r.must(<-lifted)
	r.configure(r.replica, "set", "strict=on")
	_, replicated := waitingCommit()
	r.powerOn(r.primary)
	r.must(<-replicated)
	r.configure(r.replica, "unset", "strict")
}

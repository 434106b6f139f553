// Package drill measures a change of primary on the real cluster.
//
// The operation runs on a replica. One client writes through the primary's host as an application does, and another through the
// replica's HAProxy, which shows the cluster's own recovery. A probe on the primary's host measures fencing.
// No fault needs a process to end it. The drill never helps the cluster to recover.
package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

type drill struct {
	n     *node.Node
	steps *ops.Run
	req   api.DrillRequest
	old   cluster.Member
	// writer uses this node's HAProxy, and application the route of the cluster's clients.
	writer, application client
	// probeStart is the latest time, on this host's clock, at which the probe can have started.
	probeStart time.Time
}

func run(ctx context.Context, n *node.Node, steps *ops.Run, req api.DrillRequest) (r api.DrillReport, err error) {
	s, err := check(ctx, n, req)
	if err != nil {
		return r, err
	}
	d := &drill{n: n, steps: steps, req: req}
	d.old, err = n.Member(s.Leader)
	if err != nil {
		return r, err
	}
	settings := n.World().Settings
	r = api.DrillReport{Cluster: s.Cluster, Started: time.Now().UTC(), Actor: steps.Actor(), Version: d.old.Version,
		Profile: settings.Profile, Replication: s.Promise.Mode, Fault: req.Fault, OldPrimary: s.Leader}
	if s.Backups != nil {
		r.RestoreCheck = s.Backups.Check
	}
	if canLoseCommits(req, s) { // --yes skips the plan
		steps.Report("warning: %s", asyncWarning)
	}
	if err := execute(ctx, n, dropSQL+";"+createSQL); err != nil {
		return r, fmt.Errorf("create the schema pgha_drill in the database postgres: %w", err)
	}
	defer d.cleanUp(context.WithoutCancel(ctx))
	ctx, stopClients := context.WithCancel(ctx)
	defer stopClients()
	r.Application = d.startApplication(ctx, s) // first, so that a replica with the writer's rows has the application's role too
	if err := d.startClients(ctx); err != nil {
		return r, err
	}
	if err := d.inject(ctx); err != nil {
		return r, err
	}
	d.measure(ctx, &r)
	if ctx.Err() != nil {
		return r, fmt.Errorf("measure the failover: %w", ctx.Err())
	}
	r.Failures, r.NotProven = decideFailures(r), notProven(r)
	r.Passed = len(r.Failures) == 0
	d.recordPassed(ctx, r)
	n.Event(api.EventOperation, "", steps.Actor(), "drill (%s) %s, with %s", r.Fault, r.Verdict(), describeDowntime(r))
	return r, nil
}

func describeDowntime(r api.DrillReport) string {
	text := fmt.Sprintf("%.2f s of downtime through a surviving node", r.Downtime.Seconds())
	if a := r.Application; a != nil && a.Resumed {
		text += fmt.Sprintf(", and %.2f s through %s", a.Downtime.Seconds(), a.DescribeRoute())
	}
	return text
}

func (d *drill) startClients(ctx context.Context) error {
	self, err := d.n.Member(d.n.Config.Name)
	if err != nil {
		return err
	}
	config, err := sessionConfig(d.n, programs.PrimaryRoute(self, d.n.World().Settings), self.Addr.String())
	if err != nil {
		return err
	}
	d.steps.Report("starting sessions through HAProxy on %s, and on %s itself", self.Name, d.old.Name)
	go d.writer.run(ctx, config, writeSQL, stepTimeout)
	if _, err := startTask.RunOn(ctx, d.n, d.old, d.req); err != nil {
		return err
	}
	d.probeStart = time.Now()
	for range 5 { // the fastest response gives the closest bound
		p, err := readTask.RunOn(ctx, d.n, d.old, node.None{})
		if err != nil {
			return err
		}
		if start := time.Now().Add(-p.Elapsed); start.Before(d.probeStart) {
			d.probeStart = start
		}
	}
	return d.writer.awaitAnswers(ctx)
}

func (d *drill) inject(ctx context.Context) error {
	// Without the table, a promoted replica could not serve the writer.
	if !await(ctx, stepTimeout, d.replicaHasRows) {
		return errors.New("the drill's rows do not reach this replica: see its lag in pgha status")
	}
	s, err := check(ctx, d.n, d.req) // the preparation took time
	if err != nil {
		return err
	}
	if s.Leader != d.old.Name {
		return fmt.Errorf("%s has become the primary: repeat the drill", s.Leader)
	}
	d.steps.Report("measuring. %s", describeFault(d.req, s))
	if s.Gate != nil {
		go d.markFailover(ctx, s.Gate.Epoch)
	}
	d.steps.IfAborted("the drill has no result, and an injected fault ends automatically: see pgha status")
	switch d.req.Fault {
	case api.DrillSwitchover:
		_, err = switchover.ExecuteUrgent(ctx, d.n, d.steps, "")
	case api.DrillCrash, api.DrillIsolate:
		_, err = faultTask.RunOn(ctx, d.n, d.old, faultRequest{Isolation: isolationTime(s)})
	}
	return err
}

// markFailover marks the record of the drill's failover for the status, once the new primary has stored it.
func (d *drill) markFailover(ctx context.Context, epochBefore uint64) {
	const recent = 5
	await(ctx, d.req.Timeout(), func(ctx context.Context) bool {
		f, found := findOwnFailover(d.n.Failovers(ctx, recent), epochBefore, d.old.Name)
		f.Drill = true
		return found && d.n.RecordFailover(ctx, f) == nil
	})
}

func (d *drill) replicaHasRows(ctx context.Context) (found bool) {
	conn, err := d.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close(ctx) }()
	return conn.QueryRow(ctx, "SELECT true FROM pgha_drill.commits WHERE id = $1", d.writer.history()[0].id).Scan(&found) == nil
}

// measure follows the cluster's recovery, and leaves the values that it cannot measure empty.
func (d *drill) measure(ctx context.Context, r *api.DrillReport) {
	var lastOld, firstNew time.Time
	announced := false
	promoted := await(ctx, d.req.Wait, func(ctx context.Context) bool {
		// In strict mode the first commit needs the old primary, so the operator must not wait for that commit.
		if leader := d.n.World().View.Leader; !announced && d.n.World().Settings.Strict && leader != "" && leader != d.old.Name {
			announced = true
			d.steps.Report("%s takes over in strict mode; waiting for %s to rejoin", leader, d.old.Name)
		}
		commits := d.writer.history()
		i := firstOnNewServer(commits)
		if i < 0 {
			return false
		}
		m, err := d.n.Primary(ctx)
		if err != nil || m.Name == d.old.Name {
			return false
		}
		r.NewPrimary, lastOld, firstNew = m.Name, commits[i-1].received, commits[i].received
		return true
	})
	if promoted {
		d.steps.Report("%s commits after %.2f s", r.NewPrimary, firstNew.Sub(lastOld).Seconds())
		d.awaitRecovery(ctx, r, lastOld)
	}
	commits, applicationCommits := d.writer.history(), d.application.history()
	r.Downtime, r.DowntimeStart = longestGap(commits, time.Now())
	if a := r.Application; a != nil {
		a.Resumed = firstOnNewServer(applicationCommits) >= 0
		a.Downtime, a.DowntimeStart = longestGap(applicationCommits, time.Now())
	}
	var p probeResult
	await(ctx, 2*probeTimeout, func(ctx context.Context) bool {
		var err error
		p, err = readTask.RunOn(ctx, d.n, d.old, node.None{})
		return err == nil
	})
	if promoted && p.LastAnswered > 0 {
		r.FencingMargin = new(firstNew.Sub(d.probeStart.Add(p.LastAnswered)))
	}
	ids := slices.Concat(rowIDs(commits), rowIDs(applicationCommits), p.Commits)
	r.Acknowledged = len(ids)
	await(ctx, stepTimeout, func(ctx context.Context) bool {
		return onPrimary(ctx, d.n, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, lostSQL, ids).Scan(&r.Lost) }) == nil
	})
}

// awaitRecovery waits for the application and for redundancy. It asks for the old primary only after the application has resumed,
// because a host that returns resets the old sessions and so shortens their wait.
func (d *drill) awaitRecovery(ctx context.Context, r *api.DrillReport, outageStart time.Time) {
	if r.Application != nil {
		d.steps.Report("waiting up to %s for the application", d.req.Wait)
	}
	resumed := false
	await(ctx, d.req.Wait, func(ctx context.Context) bool {
		if !resumed && (r.Application == nil || firstOnNewServer(d.application.history()) >= 0) {
			resumed = true
			d.steps.Report("waiting for %s to rejoin", d.old.Name)
		}
		if r.RedundantAfter == nil && isRedundant(d.n.Status(ctx), d.old.Name) {
			r.RedundantAfter = new(time.Since(outageStart))
		}
		return resumed && r.RedundantAfter != nil
	})
}

// lostSQL returns no row while the server still replays WAL that may contain the commits.
const lostSQL = `SELECT count(*) FROM (SELECT unnest($1::bigint[]) EXCEPT SELECT id FROM pgha_drill.commits) AS lost
	HAVING NOT pg_is_in_recovery()`

func (d *drill) cleanUp(ctx context.Context) {
	if _, err := stopTask.RunOn(ctx, d.n, d.old, node.None{}); err != nil {
		d.n.Log.Warn("cannot stop the drill's sessions; they end automatically", "node", d.old.Name, "err", err)
	}
	if !await(ctx, stepTimeout, func(ctx context.Context) bool { return execute(ctx, d.n, dropSQL) == nil }) {
		d.steps.Report("cannot delete the schema pgha_drill in the database postgres; the next drill deletes it")
	}
}

func execute(ctx context.Context, n *node.Node, sql string) error {
	return onPrimary(ctx, n, func(conn *pgx.Conn) error { return conn.PgConn().Exec(ctx, sql).Close() })
}

func onPrimary(ctx context.Context, n *node.Node, f func(*pgx.Conn) error) error {
	conn, err := n.ConnectPrimary(ctx, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	return f(conn)
}

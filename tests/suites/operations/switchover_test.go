//go:build full

package operations

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestSwitchover covers every way in which an operator can move the primary.
func TestSwitchover(t *testing.T) {
	r := sharedRig(t)
	r.Step(t, "immediate switchover", r.testImmediateSwitchover)
	r.Step(t, "pgha watch", r.testWatch)
	r.Step(t, "hold and release", r.testConnectionHolding)
	r.Scenario(t, "readers return to the replica", r.testReadersReturn)
	r.Step(t, "planned switchover", r.testPlannedSwitchover)
	r.Step(t, "pause and resume", r.testPause)
	r.Step(t, "maintenance of the primary", r.testMaintenance)
	r.Step(t, "stop of the primary", r.testStopPrimary)
	r.Scenario(t, "manual failover", r.testManualFailover)
}

// operationOutput is the --json output of an operation.
type operationOutput struct {
	Result api.HandOverResult `json:"result"`
	Status api.Status         `json:"status"`
}

// runOperation runs an operation that must succeed.
func (r *testRig) runOperation(t *testing.T, host, command string, args ...string) operationOutput {
	t.Helper()
	var o operationOutput
	if err := json.Unmarshal([]byte(r.MustRun(t, host, append([]string{command, "--json"}, args...)...)), &o); err != nil {
		t.Fatal(err)
	}
	return o
}

// checkSwitchedTo checks that want is the new primary and that the old one is its synchronous replica.
func (r *testRig) checkSwitchedTo(t *testing.T, o operationOutput, want string) {
	t.Helper()
	t.Logf("%s -> %s, nobody took writes for about %s", o.Result.From, o.Result.To, o.Result.Paused)
	s := o.Status
	isUnreachable := func(m api.MemberStatus) bool { return !m.Reachable }
	done := func(s api.Status) bool {
		return s.Leader == want && s.Gate != nil && s.Gate.Owner == want && s.Gate.Open && s.Promise.Holds
	}
	if slices.ContainsFunc(s.Members, isUnreachable) { // a busy member timed out, so the status is incomplete
		s = r.AwaitStatus(t, want, "all nodes to answer, and "+want+" to lead",
			func(s api.Status) bool { return !slices.ContainsFunc(s.Members, isUnreachable) && done(s) })
	}
	if o.Result.To != want || !done(s) {
		t.Errorf("the command has ended with %+v, primary %s, gate %+v, %s; want %s", o.Result, s.Leader, s.Gate, s.Promise.Text, want)
	}
}

func (r *testRig) testImmediateSwitchover(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	r.MustFail(t, from, []string{"switchover", "n9"}, "no node \"n9\"", "n1, n2, witness")
	r.MustFail(t, from, []string{"switchover", from}, from+" is the primary already")
	r.MustFail(t, from, []string{"switchover", "witness"}, "is a witness")
	r.MustFail(t, "witness", []string{"switchover"}, "run it on n1 or n2")
	r.MustFail(t, from, []string{"switchover", "--cancel"}, "no switchover is planned")
	r.MustFail(t, from, []string{"failover", "--timeout", "1m"}, from+" is the primary and serves", "pgha switchover")

	r.BlockReplay(t, clustertest.OtherDataNode(from))
	r.checkSwitchedTo(t, r.runOperation(t, from, "switchover"), clustertest.OtherDataNode(from))
	r.RequireShortOutage(t, w)
	// Run it on the replica, with an explicit target.
	r.checkSwitchedTo(t, r.runOperation(t, from, "switchover", from), from)
	r.awaitEvent(t, "witness", api.EventOperation, "", "switchover is done")

	// A timeout must be reported and must leave the cluster healthy.
	var failure error
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "a switchover to start before its timeout", func() error {
		_, failure = r.Pgha(timeoutCtx(t, waitTimeout), from, "switchover", "--timeout", "700ms")
		if failure != nil && strings.Contains(failure.Error(), "nothing was started") { // on a busy machine, the lock took that long
			return failure
		}
		return nil
	}))
	if failure == nil || !strings.Contains(failure.Error(), "not done within 700ms") {
		t.Errorf("a switchover with a timeout of 700ms: %v", failure)
	}
	// Patroni may still carry out the request. Wait, so that the next step sees a stable primary.
	etcd := r.EtcdClient(t, from)
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "Patroni to have done what it was asked for", func() error {
		got, err := etcd.Get(timeoutCtx(t, waitTimeout), patroni.Prefix("main")+patroni.KeyFailover)
		if err != nil {
			return err
		}
		for _, kv := range got.Kvs {
			var request patroni.FailoverRequest
			if json.Unmarshal(kv.Value, &request) == nil && request != (patroni.FailoverRequest{}) {
				return fmt.Errorf("it is to do %+v", request)
			}
		}
		return nil
	}))
}

// testWatch performs a switchover and maintenance from the pgha watch terminal UI.
func (r *testRig) testWatch(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	to := clustertest.OtherDataNode(from)
	term := r.Terminal(t, from, "watch")
	term.AwaitText(t, "HEALTHY: the loss of any one node is survivable now", "> "+from, "replica (sync)", "s switchover", "patroni running")
	term.Type(t, "s")
	term.AwaitText(t, "Switch the primary over from "+from+" to "+to+"?")
	term.Type(t, "n")
	term.AwaitText(t, "Nothing was changed.")
	term.Type(t, "s")
	term.AwaitText(t, "Switch the primary over from "+from+" to "+to+"?")
	term.Type(t, "y")
	term.AwaitText(t, "switching over from "+from+" to "+to)
	term.AwaitText(t, from+" follows as a replica", "DONE") // the first steps may have scrolled away
	r.AwaitCommit(t, w)
	if s := r.AwaitHealthy(t); s.Leader != to {
		t.Errorf("the primary is %s, want %s", s.Leader, to)
	}
	term.Type(t, "\x1b") // Escape; the pause after it distinguishes it from an arrow key
	term.AwaitText(t, "switchover is done")
	term.Type(t, "m")
	term.AwaitText(t, "Take "+from+" out of service for maintenance?")
	term.Type(t, "y")
	term.AwaitText(t, "DONE")
	term.Type(t, "m")
	term.AwaitText(t, "Bring "+from+" back from maintenance?")
	term.Type(t, "y")
	term.AwaitText(t, from+" is out of maintenance and back in service", "DONE")
	term.Type(t, "q")
	term.AwaitExit(t)
}

// testConnectionHolding switches over three times, or ten in a soak run. Clients that connect per transaction, through either
// node, must see no error. An idle pooled session must be terminated with admin_shutdown.
func (r *testRig) testConnectionHolding(t *testing.T, _ *testbed.Writer) {
	var writers []*testbed.Writer
	for _, host := range []string{"n1", "n2"} {
		w, err := r.StartConnPerWriteWriter(t.Context(), r.NextID(), host)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		writers = append(writers, w)
	}
	leader := r.AwaitHealthy(t).Leader
	rounds := 3
	if os.Getenv("PGHA_SOAK") != "" {
		rounds = 10
	}
	for i := range rounds {
		idle := r.Session(t, clustertest.OtherDataNode(leader), 5432)
		time.Sleep(time.Second) // long enough to count as an idle pooled session
		leader = clustertest.OtherDataNode(leader)
		r.checkSwitchedTo(t, r.runOperation(t, []string{"n1", "n2"}[i%2], "switchover"), leader)
		var pg *pgconn.PgError
		if err := idle.Ping(t.Context()); !errors.As(err, &pg) || pg.Code != "57P01" {
			t.Errorf("an idle session has ended with %v, want 57P01", err)
		}
		for _, w := range writers {
			r.RequireNoClientErrors(t, w)
		}
		if t.Failed() {
			return
		}
	}
	for _, w := range writers {
		writes := w.Stop()
		r.Writes = append(r.Writes, writes...)
		gap, _, _ := testbed.LongestOutage(writes)
		t.Logf("a connection for each transaction: %d commits, the longest time without one %s",
			len(testbed.Acked(writes)), gap.Round(time.Millisecond))
	}
}

func (r *testRig) testPlannedSwitchover(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	r.MustFail(t, from, []string{"switchover", "--at", "yesterday"}, "is not a time")
	r.MustFail(t, from, []string{"switchover", "--at", "2020-01-01T00:00:00Z"}, "is not in the future")
	r.MustRun(t, from, "switchover", "--at", "+2h", clustertest.OtherDataNode(from))
	r.MustFail(t, clustertest.OtherDataNode(from), []string{"switchover", "--at", "+3h"}, "already", "--cancel")
	s := r.AwaitStatus(t, "witness", "the plan, and no harm",
		func(s api.Status) bool { return s.Planned != nil && s.Health == api.Healthy })
	if s.Planned.Target != clustertest.OtherDataNode(from) {
		t.Errorf("the plan is %+v", s.Planned)
	}
	r.MustRun(t, clustertest.OtherDataNode(from), "switchover", "--cancel")
	r.AwaitStatus(t, "witness", "no plan", func(s api.Status) bool { return s.Planned == nil })

	// A switchover scheduled in Patroni can be canceled too, and does not block pgha's own.
	patronictl := func() {
		t.Helper()
		if _, err := r.Host(from).Run(clustertest.Within(t, clustertest.Timeout), "patronictl", "-c", "/var/lib/pgha/patroni/patroni.yml",
			"switchover", "--leader", from, "--candidate", clustertest.OtherDataNode(from),
			"--scheduled", "2999-01-01T00:00:00+00:00", "--force"); err != nil {
			t.Fatal(err)
		}
	}
	patronictl()
	r.MustRun(t, clustertest.OtherDataNode(from), "switchover", "--cancel")
	r.MustFail(t, from, []string{"switchover", "--cancel"}, "no switchover is planned")
	patronictl()

	// A slow daemon restart on a busy machine must not cause a failover first: the new primary would run the plan and switch back.
	r.MustRun(t, from, "config", "set", "profile=wide")
	r.AwaitStatus(t, from, "a long promise", func(s api.Status) bool { return s.Gate != nil && s.Gate.Promise == 15*time.Second })
	r.MustRun(t, from, "switchover", "--at", "+8s")
	// The plan outlives the daemon.
	if err := r.Kill(from); err != nil {
		t.Fatal(err)
	}
	if err := r.Run(t.Context(), from); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "witness", "the planned switchover",
		func(s api.Status) bool { return s.Planned == nil && s.Leader == clustertest.OtherDataNode(from) })
	r.awaitEvent(t, "witness", api.EventOperation, "", "planned switchover")
	// The operation finishes after the cluster is healthy, and blocks other operations until then.
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "the end of the planned switchover", func() error {
		isCompletion := func(e api.Event) bool {
			return e.Actor == "planned@"+from && strings.HasPrefix(e.Text, "switchover ")
		}
		if !slices.ContainsFunc(r.events(t, "witness"), isCompletion) {
			return errEventMissing
		}
		return nil
	}))
	r.AwaitHealthy(t)
	r.MustRun(t, from, "config", "set", "profile=fast")
}

func (r *testRig) testPause(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	r.MustRun(t, clustertest.OtherDataNode(from), "pause")
	s := r.AwaitStatus(t, "witness", "the pause", func(s api.Status) bool { return s.Paused })
	if s.Survives {
		t.Error("status says that any node may be lost while automatic failover is off")
	}
	r.MustFail(t, from, []string{"switchover"}, "is paused", "pgha resume")
	r.MustRun(t, from, "pause") // idempotent
	r.AwaitCommit(t, w)
	r.MustRun(t, from, "resume")
	r.AwaitStatus(t, "witness", "no pause", func(s api.Status) bool { return !s.Paused })
}

func (r *testRig) testMaintenance(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	to := clustertest.OtherDataNode(from)
	r.MustFail(t, from, []string{"maintenance", "enter", "n9"}, "no node \"n9\"")
	r.MustRun(t, from, "maintenance", "enter", "--reason", "kernel update")
	s := r.AwaitStatus(t, "witness", "maintenance", func(s api.Status) bool { // set after the switchover
		return s.Leader == to && s.Conditions.On(from).Has(api.CodeMaintenance) && s.Health == api.Degraded
	})
	todo := strings.Join(s.ToDo, "; ")
	if s.Survives || !strings.Contains(todo, "kernel update") || !strings.Contains(todo, "pgha maintenance leave "+from) {
		t.Errorf("status in maintenance: survives %t, to do %s", s.Survives, todo)
	}
	r.MustFail(t, to, []string{"switchover", from}, "is in maintenance")
	r.MustFail(t, to, []string{"maintenance", "enter"}, from+" is in maintenance already")
	r.MustFail(t, to, []string{"maintenance", "enter", "--force"}, from+" is in maintenance already")
	// Simulate a reboot, which must not block commits.
	if err := r.Signal(from, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	r.AwaitCommit(t, w)
	if err := r.Run(t.Context(), from); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, "witness", "the node in maintenance", func(s api.Status) bool {
		for _, m := range s.Members {
			if m.Name == from {
				return m.Maintenance != nil && m.Postgres == "replica" && m.NoFailover && !m.Sync
			}
		}
		return false
	})
	r.MustRun(t, to, "maintenance", "leave", from)
	if s := r.AwaitHealthy(t); s.Leader != to {
		t.Errorf("the primary is %s after maintenance, want %s", s.Leader, to)
	}
}

func (r *testRig) testStopPrimary(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	start := time.Now()
	if err := r.Signal(from, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s has stopped in %s", from, time.Since(start).Round(time.Millisecond))
	r.AwaitCommit(t, w)
	r.awaitEvent(t, "witness", api.EventRole, from, "handing the primary over to "+clustertest.OtherDataNode(from))
	if err := r.Run(t.Context(), from); err != nil {
		t.Fatal(err)
	}
	if s := r.AwaitHealthy(t); s.Leader != clustertest.OtherDataNode(from) {
		t.Errorf("the primary is %s, want %s", s.Leader, clustertest.OtherDataNode(from))
	}
}

// testManualFailover powers off a primary that has committed without its replica. No automatic failover may happen: the operator
// must accept the data loss.
func (r *testRig) testManualFailover(t *testing.T) {
	lost := r.AwaitHealthy(t).Leader
	next := clustertest.OtherDataNode(lost)
	w, err := r.StartWriter(t.Context(), r.NextID(), lost)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Stop() })
	r.AwaitCommit(t, w)
	if err := r.Signal(next, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	r.RequireNoClientErrors(t, w)
	gap, _, _ := testbed.LongestOutage(w.Stop())
	t.Logf("stop of the replica: the longest time without a commit %s", gap.Round(time.Millisecond))
	r.AwaitStatus(t, "witness", "the primary alone", func(s api.Status) bool { return s.Leader == lost && !s.Promise.Holds })
	r.insertRow(t, lost, -1) // not replicated
	if err := r.PowerOff(lost); err != nil {
		t.Fatal(err)
	}
	if err := r.Run(t.Context(), next); err != nil {
		t.Fatal(err)
	}
	r.AwaitStatus(t, next, "a replica without a primary", func(s api.Status) bool {
		for _, m := range s.Members {
			if m.Name == next {
				return m.Postgres == "replica" && s.Leader == ""
			}
		}
		return false
	})
	r.MustFail(t, next, []string{"switchover"}, "pgha failover")
	r.MustFail(t, next, []string{"failover", lost}, lost+" cannot be promoted")
	r.MustFail(t, next, []string{"failover"}, next+": timeline", "may lose", "--allow-data-loss")
	r.MustFail(t, next, []string{"failover", "--allow-data-loss"}, "--yes")
	o := r.runOperation(t, next, "failover", "--allow-data-loss", "--yes")
	if o.Status.Leader != next {
		t.Errorf("the primary is %q, want %s", o.Status.Leader, next)
	}
	if err := r.PowerOn(t.Context(), lost); err != nil {
		t.Fatal(err)
	}
	if s := r.AwaitHealthy(t); s.Leader != next {
		t.Errorf("the primary is %s, want %s", s.Leader, next)
	}
	r.RequireNoLostCommits(t) // of the replicated commits
	r.checkTimelineGap(t, next, 10)
	r.checkRowInOldData(t, lost, -1)
}

func (r *testRig) insertRow(t *testing.T, host string, id int64) {
	t.Helper()
	r.MustRun(t, host, "psql", "-d", testbed.AppDatabase,
		"-X", "-q", "-v", "ON_ERROR_STOP=1", "-c", fmt.Sprintf("INSERT INTO t (id) VALUES (%d)", id))
}

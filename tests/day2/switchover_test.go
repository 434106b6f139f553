//go:build full

package day2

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
	"pgha/internal/lab/testbed"
	"pgha/internal/pg/patroni"
	"pgha/tests/clustertest"
)

// TestSwitchover moves the primary to and fro in every way in which an operator
// does it on purpose.
func TestSwitchover(t *testing.T) {
	r := three(t)
	r.Step(t, "immediate switchover", r.switchover)
	r.Step(t, "pgha watch", r.watch)
	r.Step(t, "hold and release", r.holdAndRelease)
	r.Step(t, "pooler", r.pooler)
	r.Step(t, "planned switchover", r.plannedSwitchover)
	r.Step(t, "pause and resume", r.pause)
	r.Step(t, "maintenance of the primary", r.maintenance)
	r.Step(t, "stop of the primary", r.stopPrimary)
	r.Scenario(t, "manual failover", r.failover)
}

// operated is what an operation prints with --json.
type operated struct {
	Result api.HandOverResult `json:"result"`
	Status api.Status         `json:"status"`
}

// operate runs an operation that must succeed.
func (r *rig) operate(t *testing.T, host, command string, args ...string) operated {
	t.Helper()
	var o operated
	if err := json.Unmarshal([]byte(r.MustRun(t, host, append([]string{command, "--json"}, args...)...)), &o); err != nil {
		t.Fatal(err)
	}
	return o
}

// switchedTo checks that the operation has ended with a new primary, and that the
// old one follows it in sync.
func (r *rig) switchedTo(t *testing.T, o operated, want string) {
	t.Helper()
	t.Logf("%s -> %s, nobody took writes for about %s", o.Result.From, o.Result.To, o.Result.Paused)
	s := o.Status
	late := func(m api.MemberStatus) bool { return !m.Reachable }
	done := func(s api.Status) bool {
		return s.Leader == want && s.Gate != nil && s.Gate.Owner == want && s.Gate.Open && s.Promise.Holds
	}
	if slices.ContainsFunc(s.Members, late) { // too busy to answer in time: it says nothing of them
		s = r.AwaitStatus(t, want, "all nodes to answer, and "+want+" to lead", func(s api.Status) bool { return !slices.ContainsFunc(s.Members, late) && done(s) })
	}
	if o.Result.To != want || !done(s) {
		t.Errorf("the command has ended with %+v, primary %s, gate %+v, %s; want %s", o.Result, s.Leader, s.Gate, s.Promise.Text, want)
	}
}

func (r *rig) switchover(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	r.MustFail(t, from, []string{"switchover", "n9"}, "no node \"n9\"", "n1, n2, witness")
	r.MustFail(t, from, []string{"switchover", from}, from+" is the primary already")
	r.MustFail(t, from, []string{"switchover", "witness"}, "is a witness")
	r.MustFail(t, "witness", []string{"switchover"}, "run it on n1 or n2")
	r.MustFail(t, from, []string{"switchover", "--cancel"}, "no switchover is planned")
	r.MustFail(t, from, []string{"failover", "--timeout", "1m"}, from+" is the primary and serves", "pgha switchover")

	r.BlockReplay(t, clustertest.OtherDataNode(from))
	r.switchedTo(t, r.operate(t, from, "switchover"), clustertest.OtherDataNode(from))
	r.RequireShortOutage(t, w)
	// From the node that is not the primary, to a named one.
	r.switchedTo(t, r.operate(t, from, "switchover", from), from)
	r.told(t, "witness", api.EventOperation, "", "switchover is done")

	// Whatever an operator who does not wait has left, it is said, and it is whole.
	r.MustFail(t, from, []string{"switchover", "--timeout", "700ms"}, "not done within 700ms")
	// Patroni may still do what it was asked for: the next step is to meet the primary that stays.
	etcd := r.EtcdClient(t, from)
	clustertest.Must(t, testbed.Until(within(t, wait), "Patroni to have done what it was asked for", func() error {
		got, err := etcd.Get(within(t, wait), patroni.Prefix("main")+patroni.KeyFailover)
		if err != nil {
			return err
		}
		for _, kv := range got.Kvs {
			var asked patroni.FailoverRequest
			if json.Unmarshal(kv.Value, &asked) == nil && asked != (patroni.FailoverRequest{}) {
				return fmt.Errorf("it is to do %+v", asked)
			}
		}
		return nil
	}))
}

// watch does in a terminal what the commands do.
func (r *rig) watch(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	to := clustertest.OtherDataNode(from)
	term := r.Terminal(t, from, "watch")
	term.AwaitText(t, "HEALTHY: the loss of any one node is survivable now", "> "+from, "replica (sync)", "s switchover", "patroni running")
	term.Type(t, "s")
	term.AwaitText(t, "Hand the primary over from "+from+" to "+to+"?")
	term.Type(t, "n")
	term.AwaitText(t, "Nothing was changed.")
	term.Type(t, "s")
	term.AwaitText(t, "Hand the primary over from "+from+" to "+to+"?")
	term.Type(t, "y")
	term.AwaitText(t, "switching over from "+from+" to "+to)
	term.AwaitText(t, from+" follows as a replica", "DONE") // by now the first steps may have left the screen
	r.AwaitCommit(t, w)
	if s := r.AwaitHealthy(t); s.Leader != to {
		t.Errorf("the primary is %s, want %s", s.Leader, to)
	}
	term.Type(t, "\x1b") // Escape, which is told from an arrow by the time after it
	term.AwaitText(t, "switchover is done")
	term.Type(t, "m")
	term.AwaitText(t, "Take "+from+" out of service for maintenance?")
	term.Type(t, "y")
	term.AwaitText(t, "DONE")
	term.Type(t, "m")
	term.AwaitText(t, "Bring "+from+" back from maintenance?")
	term.Type(t, "y")
	term.AwaitText(t, from+" is out of maintenance and takes its part again", "DONE")
	term.Type(t, "q")
	term.AwaitExit(t)
}

// holdAndRelease switches over three times, or in the soak ten times. Clients that connect for each transaction,
// through either node, see no error; a pool's idle session ends as by an
// administrator's command.
func (r *rig) holdAndRelease(t *testing.T, _ *testbed.Writer) {
	var visitors []*testbed.Writer
	for _, host := range []string{"n1", "n2"} {
		w, err := r.StartConnPerWriteWriter(t.Context(), r.NextID(), host)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		visitors = append(visitors, w)
	}
	leader := r.AwaitHealthy(t).Leader
	rounds := 3
	if os.Getenv("PGHA_SOAK") != "" {
		rounds = 10
	}
	for i := range rounds {
		idle := r.Session(t, clustertest.OtherDataNode(leader), 5432)
		time.Sleep(time.Second) // by then it is a pool's
		leader = clustertest.OtherDataNode(leader)
		r.switchedTo(t, r.operate(t, []string{"n1", "n2"}[i%2], "switchover"), leader)
		var pg *pgconn.PgError
		if err := idle.Ping(t.Context()); !errors.As(err, &pg) || pg.Code != "57P01" {
			t.Errorf("an idle session has ended with %v, want 57P01", err)
		}
		for _, w := range visitors {
			r.RequireNoClientErrors(t, w)
		}
		if t.Failed() {
			return
		}
	}
	for _, w := range visitors {
		writes := w.Stop()
		r.Writes = append(r.Writes, writes...)
		gap, _, _ := testbed.LongestOutage(writes)
		t.Logf("a connection for each transaction: %d commits, the longest time without one %s", len(testbed.Acked(writes)), gap.Round(time.Millisecond))
	}
}

func (r *rig) plannedSwitchover(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	r.MustFail(t, from, []string{"switchover", "--at", "yesterday"}, "is no time")
	r.MustFail(t, from, []string{"switchover", "--at", "2020-01-01T00:00:00Z"}, "is not in the future")
	r.MustRun(t, from, "switchover", "--at", "+2h", clustertest.OtherDataNode(from))
	r.MustFail(t, clustertest.OtherDataNode(from), []string{"switchover", "--at", "+3h"}, "already", "--cancel")
	s := r.AwaitStatus(t, "witness", "the plan, and no harm", func(s api.Status) bool { return s.Planned != nil && s.Health == api.Healthy })
	if s.Planned.Target != clustertest.OtherDataNode(from) {
		t.Errorf("the plan is %+v", s.Planned)
	}
	r.MustRun(t, clustertest.OtherDataNode(from), "switchover", "--cancel")
	r.AwaitStatus(t, "witness", "no plan", func(s api.Status) bool { return s.Planned == nil })

	// Patroni's own is taken back too, and otherwise in nobody's way.
	patronictl := func() {
		t.Helper()
		if _, err := r.Host(from).Run(clustertest.Within(t, clustertest.Timeout), "patronictl", "-c", "/var/lib/pgha/patroni/patroni.yml",
			"switchover", "--leader", from, "--candidate", clustertest.OtherDataNode(from), "--scheduled", "2999-01-01T00:00:00+00:00", "--force"); err != nil {
			t.Fatal(err)
		}
	}
	patronictl()
	r.MustRun(t, clustertest.OtherDataNode(from), "switchover", "--cancel")
	r.MustFail(t, from, []string{"switchover", "--cancel"}, "no switchover is planned")
	patronictl()

	// A daemon that starts late on a busy machine must not cost the primary its place first:
	// the next one would carry the plan out, back to here.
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
	r.AwaitStatus(t, "witness", "the planned switchover", func(s api.Status) bool { return s.Planned == nil && s.Leader == clustertest.OtherDataNode(from) })
	r.told(t, "witness", api.EventOperation, "", "planned switchover")
	// Nothing else can be done before its end, which comes after the cluster is healthy.
	clustertest.Must(t, testbed.Until(within(t, wait), "the end of the planned switchover", func() error {
		ended := func(e api.Event) bool {
			return e.Actor == "planned@"+from && strings.HasPrefix(e.Text, "switchover ")
		}
		if !slices.ContainsFunc(r.story(t, "witness"), ended) {
			return errNotTold
		}
		return nil
	}))
	r.AwaitHealthy(t)
	r.MustRun(t, from, "config", "set", "profile=fast")
}

func (r *rig) pause(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	r.MustRun(t, clustertest.OtherDataNode(from), "pause")
	s := r.AwaitStatus(t, "witness", "the pause", func(s api.Status) bool { return s.Paused })
	if s.Survives {
		t.Error("status says that any node may be lost while automatic failover is off")
	}
	r.MustFail(t, from, []string{"switchover"}, "is paused", "pgha resume")
	r.MustRun(t, from, "pause") // again
	r.AwaitCommit(t, w)
	r.MustRun(t, from, "resume")
	r.AwaitStatus(t, "witness", "no pause", func(s api.Status) bool { return !s.Paused })
}

func (r *rig) maintenance(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	to := clustertest.OtherDataNode(from)
	r.MustFail(t, from, []string{"maintenance", "enter", "n9"}, "no node \"n9\"")
	r.MustRun(t, from, "maintenance", "enter", "--reason", "kernel update")
	s := r.AwaitStatus(t, "witness", "maintenance", func(s api.Status) bool { // it comes after the other leads
		return s.Leader == to && s.Conditions.On(from).Has(api.CodeMaintenance) && s.Health == api.Degraded
	})
	todo := strings.Join(s.ToDo, "; ")
	if s.Survives || !strings.Contains(todo, "kernel update") || !strings.Contains(todo, "pgha maintenance leave "+from) {
		t.Errorf("status in maintenance: survives %t, to do %s", s.Survives, todo)
	}
	r.MustFail(t, to, []string{"switchover", from}, "is in maintenance")
	r.MustFail(t, to, []string{"maintenance", "enter"}, from+" is in maintenance already")
	r.MustFail(t, to, []string{"maintenance", "enter", "--force"}, from+" is in maintenance already")
	// A reboot in between; no commit waits for it.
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

func (r *rig) stopPrimary(t *testing.T, w *testbed.Writer) {
	from := r.AwaitHealthy(t).Leader
	began := time.Now()
	if err := r.Signal(from, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s has stopped in %s", from, time.Since(began).Round(time.Millisecond))
	r.AwaitCommit(t, w)
	r.told(t, "witness", api.EventRole, from, "handing the primary over to "+clustertest.OtherDataNode(from))
	if err := r.Run(t.Context(), from); err != nil {
		t.Fatal(err)
	}
	if s := r.AwaitHealthy(t); s.Leader != clustertest.OtherDataNode(from) {
		t.Errorf("the primary is %s, want %s", s.Leader, clustertest.OtherDataNode(from))
	}
}

// failover loses a primary that had gone on without its replica: nobody takes over
// by itself, and an operator decides what that is worth.
func (r *rig) failover(t *testing.T) {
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
	r.insert(t, lost, -1) // which no replica has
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
	r.MustFail(t, next, []string{"failover"}, next+": timeline", "may lose what "+lost+" acknowledged", "--allow-data-loss")
	r.MustFail(t, next, []string{"failover", "--allow-data-loss"}, "--yes")
	o := r.operate(t, next, "failover", "--allow-data-loss", "--yes")
	if o.Status.Leader != next {
		t.Errorf("the primary is %q, want %s", o.Status.Leader, next)
	}
	if err := r.PowerOn(t.Context(), lost); err != nil {
		t.Fatal(err)
	}
	if s := r.AwaitHealthy(t); s.Leader != next {
		t.Errorf("the primary is %s, want %s", s.Leader, next)
	}
	r.RequireNoLostCommits(t) // of what both had
	r.skippedTimelines(t, next, 10)
	r.keptAside(t, lost, -1)
}

// insert commits one row on a host.
func (r *rig) insert(t *testing.T, host string, id int64) {
	t.Helper()
	r.MustRun(t, host, "psql", "-d", testbed.AppDatabase, "-X", "-q", "-v", "ON_ERROR_STOP=1", "-c", fmt.Sprintf("INSERT INTO t (id) VALUES (%d)", id))
}

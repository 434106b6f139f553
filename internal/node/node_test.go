package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
)

// newNode returns a Node with no running components.
func newNode(name string) *Node {
	return New(config.Paths{}, config.File{Name: name}, config.State{}, discardLog(), Deps{})
}

// A reconcile pass that read the member list before a member was admitted must not block that member in the firewall again.
func TestAdmitDuringReconcile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode("n1")
		old, x := World{Members: testMembers()[:1:1]}, testMembers()[1]
		names := func() (out []string) {
			for _, m := range n.World().Members {
				out = append(out, m.Name)
			}
			return out
		}
		n.SetWorld(old)
		n.Admit(x)
		n.Admit(x) // a retried join
		n.SetWorld(old)
		if diff := cmp.Diff([]string{"n1", "n2"}, names()); diff != "" || len(old.Members) != 1 {
			t.Errorf("after a round that had not read it (-want +got):\n%s", diff)
		}
		n.SetWorld(World{Members: testMembers()})
		if diff := cmp.Diff([]string{"n1", "n2", "w"}, names()); diff != "" {
			t.Errorf("after a round that had (-want +got):\n%s", diff)
		}
		n.SetWorld(old)
		if diff := cmp.Diff([]string{"n1"}, names()); diff != "" {
			t.Errorf("once it has left (-want +got):\n%s", diff)
		}
		n.Admit(x)
		n.admitted[x.Name] = admission{x, time.Now().Add(-time.Second)}
		n.SetWorld(old)
		if diff := cmp.Diff([]string{"n1"}, names()); diff != "" || len(n.admitted) != 0 {
			t.Errorf("when no roster shows it (-want +got):\n%s", diff)
		}
	})
}

func TestProblemIgnoredDuringShutdown(t *testing.T) {
	n := newNode("n1")
	ctx, cancel := context.WithCancel(t.Context())
	n.ProblemContext(ctx, "firewall", context.DeadlineExceeded)
	if len(n.Problems()) != 1 {
		t.Errorf("problems: %v", n.Problems())
	}
	cancel()
	n.ProblemContext(ctx, "certificates", context.Canceled)
	if len(n.Problems()) != 1 {
		t.Errorf("problems after the end: %v", n.Problems())
	}
}

func TestProblem(t *testing.T) {
	n := newNode("n1")
	n.Problem("b", errors.New("bad"))
	n.Problem("a", errors.New("worse"))
	n.Problem("b", errors.New("still bad"))
	n.Problem("c", nil)
	if diff := cmp.Diff(map[string]string{"a": "worse", "b": "still bad"}, n.Problems()); diff != "" {
		t.Error(diff)
	}
	n.Problem("b", nil)
	if diff := cmp.Diff(map[string]string{"a": "worse"}, n.Problems()); diff != "" {
		t.Error(diff)
	}
}

// A disk that is filling up must not flood the event log.
func TestProblemIgnoresChangedNumbers(t *testing.T) {
	n := newNode("n1")
	for i := range 100 {
		n.Problem("disk", fmt.Errorf("%d.3 MB are left, tried %s ago", 900-i, time.Duration(i)*time.Second))
	}
	n.Problem("disk", errors.New("n2 has none left"))
	n.Problem("disk", errors.New("n3 has none left"))
	if got := len(n.events.pending); got != 3 || !strings.HasPrefix(n.Problems()["disk"], "n3") {
		t.Errorf("%d events of %q", got, n.Problems())
	}
}

// The queue retains the newest events, with unique timestamps.
func TestEventsQueueWithoutEtcd(t *testing.T) {
	n := newNode("n1")
	for range maxPendingEvents + 10 {
		n.Event(api.EventFault, "n2", api.ActorPgha, "again")
	}
	if len(n.events.pending) != maxPendingEvents {
		t.Fatalf("%d events wait, want %d", len(n.events.pending), maxPendingEvents)
	}
	for i, e := range n.events.pending[1:] {
		if !e.At.After(n.events.pending[i].At) {
			t.Fatalf("event %d is not after the one before it", i+1)
		}
	}
}

func TestScheduledSwitchoverJSONOmitsRevision(t *testing.T) {
	p := api.PlannedSwitchover{By: "root@n1", Target: "n2"}
	if !fsx.SameJSON(p, &ScheduledSwitchover{PlannedSwitchover: p, Rev: 7}) {
		t.Error("a planned switchover and its schedule differ")
	}
}

func TestRunWithRestartClearsProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode("n1")
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		go n.RunWithRestart(ctx, "watch", func(ctx context.Context) error {
			if calls++; calls < 3 {
				return errors.New("no socket")
			}
			<-ctx.Done()
			return ctx.Err()
		})
		for _, step := range []struct {
			after time.Duration
			want  string
		}{{1500 * time.Millisecond, "no socket"}, {time.Second, "no socket"}, {problemClearDelay, ""}} {
			time.Sleep(step.after)
			synctest.Wait()
			if got := n.Problems()["watch"]; got != step.want {
				t.Errorf("after %s more, with %d calls, the problem is %q, want %q", step.after, calls, got, step.want)
			}
		}
		cancel()
		synctest.Wait()
		if got := n.Problems()["watch"]; got != "" {
			t.Errorf("the end of the node is a problem: %q", got)
		}
	})
}

func TestProblemIsAConditionWithEvents(t *testing.T) {
	n := newNode("n1")
	n.Problem(api.CodeDiskFull, errors.New("no space"))
	if cs := n.Conditions().On(n.Config.Name); len(cs) != 1 || cs[0].Severity != api.SeverityCritical ||
		cs[0].Text != "PostgreSQL: no space" {
		t.Errorf("conditions: %#v", cs)
	}
	n.Problem(api.CodeDiskFull, nil)
	if e := n.events.pending; len(e) != 2 || e[0].Code != api.CodeDiskFull || e[1].Code != e[0].Code || e[0].Resolved || !e[1].Resolved {
		t.Errorf("events: %+v", e)
	}
}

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

// newNode is the handle of a node of which nothing runs.
func newNode(name string) *Node {
	return New(config.Paths{}, config.File{Name: name}, config.State{}, discardLog(), Host{})
}

// A round that has read the roster before a member was let in must not shut the
// firewall to it again.
func TestAdmitDuringARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode("n1")
		old, x := World{Members: roster()[:1:1]}, roster()[1]
		names := func() (out []string) {
			for _, m := range n.World().Members {
				out = append(out, m.Name)
			}
			return out
		}
		n.Remember(old)
		n.Admit(x)
		n.Admit(x) // its join is repeated
		n.Remember(old)
		if diff := cmp.Diff([]string{"n1", "n2"}, names()); diff != "" || len(old.Members) != 1 {
			t.Errorf("after a round that had not read it (-want +got):\n%s", diff)
		}
		n.Remember(World{Members: roster()})
		if diff := cmp.Diff([]string{"n1", "n2", "w"}, names()); diff != "" {
			t.Errorf("after a round that had (-want +got):\n%s", diff)
		}
		n.Remember(old)
		if diff := cmp.Diff([]string{"n1"}, names()); diff != "" {
			t.Errorf("once it has left (-want +got):\n%s", diff)
		}
		n.Admit(x)
		n.admitted[x.Name] = admission{x, time.Now().Add(-time.Second)}
		n.Remember(old)
		if diff := cmp.Diff([]string{"n1"}, names()); diff != "" || len(n.admitted) != 0 {
			t.Errorf("when no roster shows it (-want +got):\n%s", diff)
		}
	})
}

// What fails because the daemon stops is no problem, in the log least of all.
func TestProblemWhileStopping(t *testing.T) {
	n := newNode("n1")
	ctx, cancel := context.WithCancel(t.Context())
	n.PartProblem(ctx, "firewall", context.DeadlineExceeded)
	if len(n.Problems()) != 1 {
		t.Errorf("problems: %v", n.Problems())
	}
	cancel()
	n.PartProblem(ctx, "certificates", context.Canceled)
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

// What fills a disk must not fill the history, too.
func TestProblemMoves(t *testing.T) {
	n := newNode("n1")
	for i := range 100 {
		n.Problem("disk", fmt.Errorf("%d.3 MB are left, tried %s ago", 900-i, time.Duration(i)*time.Second))
	}
	n.Problem("disk", errors.New("n2 has none left"))
	n.Problem("disk", errors.New("n3 has none left"))
	if got := len(n.news.waiting); got != 3 || !strings.HasPrefix(n.Problems()["disk"], "n3") {
		t.Errorf("%d events of %q", got, n.Problems())
	}
}

// Without etcd events wait, the newest of them, each of its own moment.
func TestEventsWait(t *testing.T) {
	n := newNode("n1")
	for range eventsWaiting + 10 {
		n.Event(api.EventFault, "n2", api.ActorPgha, "again")
	}
	if len(n.news.waiting) != eventsWaiting {
		t.Fatalf("%d events wait, want %d", len(n.news.waiting), eventsWaiting)
	}
	for i, e := range n.news.waiting[1:] {
		if !e.At.After(n.news.waiting[i].At) {
			t.Fatalf("event %d is not after the one before it", i+1)
		}
	}
}

// Where etcd has a plan is nothing for those who read it.
func TestScheduleJSON(t *testing.T) {
	p := api.PlannedSwitchover{By: "root@n1", Target: "n2"}
	if !fsx.SameJSON(p, &Schedule{PlannedSwitchover: p, Rev: 7}) {
		t.Error("a planned switchover and its schedule differ")
	}
}

// A part that has failed for a moment is all right again once it serves.
func TestKeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode("n1")
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		go n.Keep(ctx, "watch", func(ctx context.Context) error {
			if calls++; calls < 3 {
				return errors.New("no socket")
			}
			<-ctx.Done()
			return ctx.Err()
		})
		for _, look := range []struct {
			after time.Duration
			want  string
		}{{1500 * time.Millisecond, "no socket"}, {time.Second, "no socket"}, {servesWell, ""}} {
			time.Sleep(look.after)
			synctest.Wait()
			if got := n.Problems()["watch"]; got != look.want {
				t.Errorf("after %s more, with %d calls, the problem is %q, want %q", look.after, calls, got, look.want)
			}
		}
		cancel()
		synctest.Wait()
		if got := n.Problems()["watch"]; got != "" {
			t.Errorf("the end of the node is a problem: %q", got)
		}
	})
}

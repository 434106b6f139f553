package watch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func healthyWith(f func(s *api.Status)) api.Status {
	s := healthy()
	f(&s)
	return s
}

func TestPrompts(t *testing.T) {
	addThirdNode := func(s *api.Status) {
		n3 := s.Members[1]
		n3.Name, n3.Sync = "n3", false
		s.Members = append(s.Members, n3)
	}
	maintenance := &cluster.Maintenance{}
	for _, tc := range []struct {
		name     string
		build    func(api.Status, string) (*prompt, string)
		s        api.Status
		selected string
		want     any    // request to the daemon
		wantText string // in the title or the notice
	}{
		{"to the other", promptSwitchover, healthy(), "n1", api.SwitchoverRequest{Target: "n2"}, "from n1 to n2?"},
		{"to the one in sync", promptSwitchover, healthyWith(addThirdNode), "n1", api.SwitchoverRequest{Target: "n2"}, "from n1 to n2?"},
		{"to the chosen one", promptSwitchover, healthyWith(addThirdNode), "n3", api.SwitchoverRequest{Target: "n3"}, "from n1 to n3?"},
		{"not to a damaged one", promptSwitchover, healthyWith(func(s *api.Status) {
			addThirdNode(s)
			s.Promise.Mode, s.Members[1].Data.Reported = "async", "invalid page"
		}), "n1", api.SwitchoverRequest{Target: "n3"}, "from n1 to n3?"},
		{"on a witness", promptSwitchover, healthyWith(func(s *api.Status) { s.SeenBy = "witness" }),
			"n1", nil, "run pgha watch on n1 or n2"},
		{"no primary", promptSwitchover, noLeader(), "n1", nil, "no primary to switch over"},
		{"paused", promptSwitchover, healthyWith(func(s *api.Status) { s.Paused = true }), "n1", nil, "pgha resume"},
		{"no replica", promptSwitchover, degraded(), "n1", nil, "No replica can take over from n1"},
		{"replica in maintenance", promptSwitchover, healthyWith(func(s *api.Status) { s.Members[1].Maintenance = maintenance }),
			"n2", nil, "No replica can take over"},

		{"enter", promptMaintenance, healthy(), "n2", api.MaintenanceRequest{Node: "n2"}, "Take n2 out of service"},
		{"enter, the primary", promptMaintenance, healthy(), "n1", api.MaintenanceRequest{Node: "n1"}, "Take n1 out of service"},
		{"leave", promptMaintenance, healthyWith(func(s *api.Status) { s.Members[1].Maintenance = maintenance }),
			"n2", api.MaintenanceRequest{Node: "n2", Leave: true}, "Bring n2 back"},
		{"another is away", promptMaintenance, healthyWith(func(s *api.Status) { s.Members[1].Maintenance = maintenance }),
			"n1", nil, "n2 is in maintenance"},
		{"maintenance on a witness", promptMaintenance, healthyWith(func(s *api.Status) { s.SeenBy = "witness" }),
			"n1", nil, "run pgha watch on n1 or n2"},
		{"nobody chosen", promptMaintenance, healthy(), "", nil, "Select a node"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			q, notice := tc.build(tc.s, tc.selected)
			var request any
			if q != nil {
				request, notice = q.request, notice+q.plan.Title+"?"
			}
			if diff := cmp.Diff(tc.want, request); diff != "" || !strings.Contains(notice, tc.wantText) {
				t.Errorf("says %q, want %q; request (-want +got):\n%s", notice, tc.wantText, diff)
			}
		})
	}
}

// TestKeys checks the model state after key sequences.
func TestKeys(t *testing.T) {
	type state struct {
		Page      page
		Scroll    int
		Chosen    string
		Ask, Run  bool
		Ended     bool
		Began     []string // operations
		Notice    string   // substring of the notice
		Quit      bool
		Cancelled bool
	}
	end := doneMsg{at: noon}
	for _, tc := range []struct {
		name string
		msgs []any // keys and messages
		want state
	}{
		{"nothing", nil, state{Chosen: "n1"}},
		{"the next node", []any{"down"}, state{Chosen: "n2"}},
		{"the last node", []any{"down", "down", "down"}, state{Chosen: "witness"}},
		{"and back", []any{"down", "down", "up"}, state{Chosen: "n2"}},
		{"a chosen node that is gone", []any{"down", statusMsg{noon, healthyWith(func(s *api.Status) { s.Members = s.Members[:1] })}},
			state{Chosen: "n1"}},
		{"help", []any{"?"}, state{Chosen: "n1", Page: pageHelp}},
		{"help and back", []any{"?", "?"}, state{Chosen: "n1"}},
		{"events", []any{"e", "up", "up", "esc"}, state{Chosen: "n1"}},
		{"quit", []any{"q"}, state{Chosen: "n1", Quit: true}},
		{"quit from help", []any{"?", "ctrl+c"}, state{Chosen: "n1", Page: pageHelp, Quit: true}},
		{"ask", []any{"s"}, state{Chosen: "n1", Ask: true}},
		{"ask from the events", []any{"e", "s"}, state{Chosen: "n1", Ask: true}},
		{"no", []any{"s", "n"}, state{Chosen: "n1", Notice: "Nothing was changed"}},
		{"q does not quit a question", []any{"s", "q"}, state{Chosen: "n1", Notice: "Nothing was changed"}},
		{"another key answers nothing", []any{"s", "x", "s", "down"}, state{Chosen: "n1", Ask: true}},
		{"yes", []any{"s", "y"}, state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}}},
		{"no prompt from the events during an operation", []any{"s", "y", "e", "s"},
			state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "in progress"}},
		{"no prompt from the help during an operation", []any{"s", "y", "?", "m"},
			state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "in progress"}},
		{"yes, maintenance", []any{"down", "m", "y"}, state{Chosen: "n2", Run: true, Began: []string{"maintenance enter n2"}}},
		{"the primary changes before the answer", []any{"s", statusMsg{noon, healthyWith(func(s *api.Status) { s.Leader = "n2" })}, "y"},
			state{Chosen: "n1"}},
		{"and it says so", []any{"s", statusMsg{noon, healthyWith(func(s *api.Status) { s.Leader = "n2" })}},
			state{Chosen: "n1", Notice: "primary has changed"}},
		{"without a daemon", []any{statusErrMsg{at: noon, reason: "x"}, "s"}, state{Chosen: "n1", Notice: "does not answer"}},
		{"q does not leave an operation alone", []any{"s", "y", "q"},
			state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "in progress"}},
		{"nor from another page", []any{"s", "y", "e", "q"},
			state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "in progress"}},
		{"interrupt", []any{"s", "y", "ctrl+c"},
			state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "Interrupting", Cancelled: true}},
		{"no second one", []any{"s", "y", "m"}, state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "in progress"}},
		{"its end stays", []any{"s", "y", end}, state{Chosen: "n1", Run: true, Ended: true, Began: []string{"switchover n2"}}},
		{"until a key", []any{"s", "y", end, "esc"}, state{Chosen: "n1", Began: []string{"switchover n2"}}},
		{"which may quit", []any{"s", "y", end, "q"}, state{Chosen: "n1", Began: []string{"switchover n2"}, Quit: true}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var got state
			m := newTestModel(80, 24, append(pastEvents(), statusMsg{noon, healthy()})...)
			var opCtx context.Context
			m.start = func(ctx context.Context, q prompt) { got.Began, opCtx = append(got.Began, q.command), ctx }
			for _, msg := range tc.msgs {
				if key, ok := msg.(string); ok {
					msg = keyPress(key)
				}
				next, cmd := m.Update(msg)
				m = next.(model)
				if cmd != nil {
					_, quit := cmd().(tea.QuitMsg)
					got.Quit = got.Quit || quit
				}
			}
			got.Page, got.Scroll, got.Chosen, got.Ask, got.Run = m.page, m.scroll, m.selected, m.prompt != nil, m.op != nil
			got.Ended = m.op != nil && m.op.result != nil
			got.Cancelled = opCtx != nil && opCtx.Err() != nil
			if strings.Contains(m.notice, tc.want.Notice) {
				got.Notice = tc.want.Notice
			}
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestScroll(t *testing.T) {
	var msgs []tea.Msg
	for i := range 100 {
		msgs = append(msgs, eventMsg{api.Event{At: noon.Add(time.Duration(i) * time.Second), Node: "n1", Actor: "pgha", Text: "event"}})
	}
	msgs = append(msgs, msgs[50], keyPress("e")) // a duplicate event
	first := func(m model) string { return m.render()[2] }
	m := newTestModel(80, 24, msgs...)
	if len(m.events) != 100 || !strings.Contains(first(m), "12:01:19") {
		t.Errorf("%d events, from %q on", len(m.events), first(m))
	}
	for _, tc := range []struct{ key, want string }{{"up", "12:01:18"}, {"pgup", "12:00:58"}, {"home", "12:00:00"},
		{"up", "12:00:00"}, {"down", "12:00:01"}, {"end", "12:01:19"}, {"pgup", "12:00:59"}} {
		next, _ := m.Update(keyPress(tc.key))
		if m = next.(model); !strings.Contains(first(m), tc.want) {
			t.Errorf("after %s it begins with %q, want %s", tc.key, first(m), tc.want)
		}
	}
	next, _ := m.Update(eventMsg{api.Event{At: noon.Add(time.Hour), Node: "n1", Text: "new"}})
	if !strings.Contains(first(next.(model)), "12:00:59") {
		t.Errorf("a new event moves what is being read to %q", first(next.(model)))
	}
}

type fakeDaemon struct {
	mu     sync.Mutex
	status api.Status
	err    error
	events chan api.Event
}

func (f *fakeDaemon) set(s api.Status, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status, f.err = s, err
}

func (f *fakeDaemon) Status(context.Context) (api.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.status, f.err
}

func (f *fakeDaemon) Events(ctx context.Context, _ time.Time, _ int, _ bool, each func(api.Event)) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-f.events:
			each(e)
		}
	}
}

func (f *fakeDaemon) History(context.Context) ([]api.Sample, error) { return nil, nil }

func newFakeDaemon() *fakeDaemon { return &fakeDaemon{status: healthy(), events: make(chan api.Event)} }

func explain(_ context.Context, err error) (string, []string) {
	return err.Error(), []string{"start it"}
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// waitFor waits until the output contains text.
func (s *syncBuffer) waitFor(t *testing.T, text string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !strings.Contains(s.String(), text); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%q does not come: %q", text, s.String())
		}
	}
}

func TestRunPlain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		daemon := newFakeDaemon()
		out := &syncBuffer{}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); RunPlain(ctx, Options{Daemon: daemon, Explain: explain}, out, false) }()
		out.waitFor(t, "status      -             HEALTHY: the loss of any one node is survivable now; data: synchronous")
		daemon.events <- api.Event{At: noon, Node: "n1", Kind: api.EventRole, Subject: "n2", Actor: "pgha", Text: "hello"}
		out.waitFor(t, "role        n2            hello (pgha)\n")
		daemon.set(degraded(), nil)
		out.waitFor(t, "DEGRADED: ")
		out.waitFor(t, " -> bring back n2")
		daemon.set(api.Status{}, errors.New("it is gone"))
		out.waitFor(t, "NO ANSWER: it is gone -> start it")
		cancel()
		<-done
		if n := strings.Count(out.String(), "\n"); n != 4 {
			t.Errorf("%d lines, want 4: %s", n, out)
		}
	})
}

func TestLinePrinter(t *testing.T) {
	lag := func(text string) api.Status {
		return healthyWith(func(s *api.Status) { s.Verdict = "n2 lags too far behind (" + text + ")" })
	}
	event := eventMsg{api.Event{At: noon, Node: "n1", Kind: api.EventRole, Text: "x"}}
	for _, tc := range []struct {
		name string
		msgs []any
		want int // lines
	}{
		{"the same twice", []any{statusMsg{noon, healthy()}, statusMsg{noon, healthy()}}, 1},
		{"a change and back", []any{statusMsg{noon, healthy()}, statusMsg{noon, degraded()}, statusMsg{noon, healthy()}}, 3},
		{"a number that moves", []any{statusMsg{noon, lag("1 MB")}, statusMsg{noon, lag("2 MB")}}, 1},
		{"another primary", []any{statusMsg{noon, healthy()}, statusMsg{noon, healthyWith(func(s *api.Status) { s.Leader = "n2" })}}, 2},
		{"silence", []any{statusErrMsg{at: noon, reason: "a"}, statusErrMsg{at: noon, reason: "b"}, statusMsg{noon, healthy()}}, 2},
		{"events", []any{event, event}, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, asJSON := range []bool{false, true} {
				var b bytes.Buffer
				p := &linePrinter{out: &b, asJSON: asJSON}
				for _, msg := range tc.msgs {
					p.write(msg)
				}
				if n := strings.Count(b.String(), "\n"); n != tc.want {
					t.Errorf("%d lines, want %d:\n%s", n, tc.want, b.String())
				}
				for l := range strings.Lines(b.String()) {
					var v jsonLine
					if asJSON &&
						(json.Unmarshal([]byte(l), &v) != nil || v.At.IsZero() || v.Status == nil && v.Event == nil && v.NoAnswer == "") {
						t.Errorf("no JSON: %s", l)
					}
				}
			}
		})
	}
}

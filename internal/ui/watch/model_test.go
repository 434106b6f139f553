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

// change returns a healthy cluster with a change.
func change(f func(s *api.Status)) api.Status {
	s := healthy()
	f(&s)
	return s
}

func TestAsk(t *testing.T) {
	third := func(s *api.Status) {
		n3 := s.Members[1]
		n3.Name, n3.Sync = "n3", false
		s.Members = append(s.Members, n3)
	}
	away := &cluster.Maintenance{}
	for _, tc := range []struct {
		name   string
		ask    func(api.Status, string) (*question, string)
		s      api.Status
		chosen string
		want   any    // what would be asked of the daemon
		says   string // in the title or the notice
	}{
		{"to the other", askSwitchover, healthy(), "n1", api.SwitchoverRequest{Target: "n2"}, "from n1 to n2?"},
		{"to the one in sync", askSwitchover, change(third), "n1", api.SwitchoverRequest{Target: "n2"}, "from n1 to n2?"},
		{"to the chosen one", askSwitchover, change(third), "n3", api.SwitchoverRequest{Target: "n3"}, "from n1 to n3?"},
		{"on a witness", askSwitchover, change(func(s *api.Status) { s.SeenBy = "witness" }), "n1", nil, "run pgha watch on n1 or n2"},
		{"no primary", askSwitchover, noLeader(), "n1", nil, "no primary that could switch over"},
		{"paused", askSwitchover, change(func(s *api.Status) { s.Paused = true }), "n1", nil, "pgha resume"},
		{"no replica", askSwitchover, degraded(), "n1", nil, "No replica can take over from n1"},
		{"replica in maintenance", askSwitchover, change(func(s *api.Status) { s.Members[1].Maintenance = away }), "n2", nil, "No replica can take over"},

		{"enter", askMaintenance, healthy(), "n2", api.MaintenanceRequest{Node: "n2"}, "Take n2 out of service"},
		{"enter, the primary", askMaintenance, healthy(), "n1", api.MaintenanceRequest{Node: "n1"}, "Take n1 out of service"},
		{"leave", askMaintenance, change(func(s *api.Status) { s.Members[1].Maintenance = away }), "n2", api.MaintenanceRequest{Node: "n2", Leave: true}, "Bring n2 back"},
		{"another is away", askMaintenance, change(func(s *api.Status) { s.Members[1].Maintenance = away }), "n1", nil, "n2 is in maintenance"},
		{"maintenance on a witness", askMaintenance, change(func(s *api.Status) { s.SeenBy = "witness" }), "n1", nil, "run pgha watch on n1 or n2"},
		{"nobody chosen", askMaintenance, healthy(), "", nil, "Choose a node"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			q, notice := tc.ask(tc.s, tc.chosen)
			var asked any
			if q != nil {
				asked, notice = q.request, notice+q.plan.Title+"?"
			}
			if diff := cmp.Diff(tc.want, asked); diff != "" || !strings.Contains(notice, tc.says) {
				t.Errorf("says %q, want %q; request (-want +got):\n%s", notice, tc.says, diff)
			}
		})
	}
}

// TestKeys presses keys one after the other and looks at what has become of the
// model.
func TestKeys(t *testing.T) {
	type state struct {
		Page      page
		Scroll    int
		Chosen    string
		Ask, Run  bool
		Ended     bool
		Began     []string // operations
		Notice    string   // what the notice holds
		Quit      bool
		Cancelled bool
	}
	end := ended{at: noon}
	for _, tc := range []struct {
		name string
		msgs []any // keys and messages
		want state
	}{
		{"nothing", nil, state{Chosen: "n1"}},
		{"the next node", []any{"down"}, state{Chosen: "n2"}},
		{"the last node", []any{"down", "down", "down"}, state{Chosen: "witness"}},
		{"and back", []any{"down", "down", "up"}, state{Chosen: "n2"}},
		{"a chosen node that is gone", []any{"down", answered{noon, change(func(s *api.Status) { s.Members = s.Members[:1] })}}, state{Chosen: "n1"}},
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
		{"yes, maintenance", []any{"down", "m", "y"}, state{Chosen: "n2", Run: true, Began: []string{"maintenance enter n2"}}},
		{"the primary changes before the answer", []any{"s", answered{noon, change(func(s *api.Status) { s.Leader = "n2" })}, "y"}, state{Chosen: "n1"}},
		{"and it says so", []any{"s", answered{noon, change(func(s *api.Status) { s.Leader = "n2" })}}, state{Chosen: "n1", Notice: "has changed meanwhile"}},
		{"without a daemon", []any{silence{at: noon, why: "x"}, "s"}, state{Chosen: "n1", Notice: "does not answer"}},
		{"q does not leave an operation alone", []any{"s", "y", "q"}, state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "under way"}},
		{"nor from another page", []any{"s", "y", "e", "q"}, state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "under way"}},
		{"interrupt", []any{"s", "y", "ctrl+c"}, state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "Asked to end", Cancelled: true}},
		{"no second one", []any{"s", "y", "m"}, state{Chosen: "n1", Run: true, Began: []string{"switchover n2"}, Notice: "under way"}},
		{"its end stays", []any{"s", "y", end}, state{Chosen: "n1", Run: true, Ended: true, Began: []string{"switchover n2"}}},
		{"until a key", []any{"s", "y", end, "esc"}, state{Chosen: "n1", Began: []string{"switchover n2"}}},
		{"which may quit", []any{"s", "y", end, "q"}, state{Chosen: "n1", Began: []string{"switchover n2"}, Quit: true}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var got state
			m := screen(80, 24, append(past(), answered{noon, healthy()})...)
			var asked context.Context
			m.start = func(ctx context.Context, q question) { got.Began, asked = append(got.Began, q.words), ctx }
			for _, msg := range tc.msgs {
				if key, ok := msg.(string); ok {
					msg = press(key)
				}
				next, cmd := m.Update(msg)
				m = next.(model)
				if cmd != nil {
					_, quit := cmd().(tea.QuitMsg)
					got.Quit = got.Quit || quit
				}
			}
			got.Page, got.Scroll, got.Chosen, got.Ask, got.Run = m.page, m.scroll, m.chosen, m.ask != nil, m.run != nil
			got.Ended = m.run != nil && m.run.end != nil
			got.Cancelled = asked != nil && asked.Err() != nil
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
		msgs = append(msgs, happened{api.Event{At: noon.Add(time.Duration(i) * time.Second), Node: "n1", Actor: "pgha", Text: "event"}})
	}
	msgs = append(msgs, msgs[50], press("e")) // one comes twice
	first := func(m model) string { return m.lines()[2] }
	m := screen(80, 24, msgs...)
	if len(m.events) != 100 || !strings.Contains(first(m), "12:01:19") {
		t.Errorf("%d events, from %q on", len(m.events), first(m))
	}
	for _, tc := range []struct{ key, want string }{{"up", "12:01:18"}, {"pgup", "12:00:58"}, {"home", "12:00:00"}, {"up", "12:00:00"}, {"down", "12:00:01"}, {"end", "12:01:19"}, {"pgup", "12:00:59"}} {
		next, _ := m.Update(press(tc.key))
		if m = next.(model); !strings.Contains(first(m), tc.want) {
			t.Errorf("after %s it begins with %q, want %s", tc.key, first(m), tc.want)
		}
	}
	next, _ := m.Update(happened{api.Event{At: noon.Add(time.Hour), Node: "n1", Text: "new"}})
	if !strings.Contains(first(next.(model)), "12:00:59") {
		t.Errorf("a new event moves what is being read to %q", first(next.(model)))
	}
}

// fake is a daemon that answers what it is told to.
type fake struct {
	mu     sync.Mutex
	status api.Status
	err    error
	events chan api.Event
}

func (f *fake) set(s api.Status, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status, f.err = s, err
}

func (f *fake) Status(context.Context) (api.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.status, f.err
}

func (f *fake) Events(ctx context.Context, _ time.Time, _ int, _ bool, each func(api.Event)) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-f.events:
			each(e)
		}
	}
}

func (f *fake) History(context.Context) ([]api.Sample, error) { return nil, nil }

func newFake() *fake { return &fake{status: healthy(), events: make(chan api.Event)} }

func explain(_ context.Context, err error) (string, []string) {
	return err.Error(), []string{"start it"}
}

// sink collects what is written to it.
type sink struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *sink) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *sink) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// waitFor waits until what was written since a position holds a text.
func (s *sink) waitFor(t *testing.T, text string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !strings.Contains(s.String(), text); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%q does not come: %q", text, s.String())
		}
	}
}

func TestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		daemon := newFake()
		out := &sink{}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); Lines(ctx, Options{Daemon: daemon, Explain: explain}, out, false) }()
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

func TestPlain(t *testing.T) {
	lag := func(text string) api.Status {
		return change(func(s *api.Status) { s.Verdict = "n2 lags too far behind (" + text + ")" })
	}
	event := happened{api.Event{At: noon, Node: "n1", Kind: api.EventRole, Text: "x"}}
	for _, tc := range []struct {
		name string
		msgs []any
		want int // lines
	}{
		{"the same twice", []any{answered{noon, healthy()}, answered{noon, healthy()}}, 1},
		{"a change and back", []any{answered{noon, healthy()}, answered{noon, degraded()}, answered{noon, healthy()}}, 3},
		{"a number that moves", []any{answered{noon, lag("1 MB")}, answered{noon, lag("2 MB")}}, 1},
		{"another primary", []any{answered{noon, healthy()}, answered{noon, change(func(s *api.Status) { s.Leader = "n2" })}}, 2},
		{"silence", []any{silence{at: noon, why: "a"}, silence{at: noon, why: "b"}, answered{noon, healthy()}}, 2},
		{"events", []any{event, event}, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, asJSON := range []bool{false, true} {
				var b bytes.Buffer
				p := &plain{out: &b, asJSON: asJSON}
				for _, msg := range tc.msgs {
					p.write(msg)
				}
				if n := strings.Count(b.String(), "\n"); n != tc.want {
					t.Errorf("%d lines, want %d:\n%s", n, tc.want, b.String())
				}
				for l := range strings.Lines(b.String()) {
					var v line
					if asJSON && (json.Unmarshal([]byte(l), &v) != nil || v.At.IsZero() || v.Status == nil && v.Event == nil && v.Silent == "") {
						t.Errorf("no JSON: %s", l)
					}
				}
			}
		})
	}
}

//go:build full

package watch

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"

	"pgha/api"
)

// TestScreen drives the whole program as a terminal does.
func TestScreen(t *testing.T) {
	daemon := newFake()
	keys, typed := io.Pipe()
	out := &sink{}
	goOn := make(chan struct{})
	o := Options{Daemon: daemon, Explain: explain, Operate: func(ctx context.Context, kind string, request any, step func(string)) error {
		if kind != "switchover" || request != (api.SwitchoverRequest{Target: "n2"}) {
			t.Errorf("asked for %s %+v", kind, request)
		}
		step("switching over")
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-goOn:
			return errors.New("n2 did not want to")
		}
	}}
	done := make(chan error, 1)
	go func() {
		done <- Screen(t.Context(), o, keys, out, []string{"TERM=xterm-256color", "NO_COLOR=yes"}, tea.WithWindowSize(100, 30))
	}()
	press := func(s string) {
		t.Helper()
		if _, err := typed.Write([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	out.waitFor(t, "the loss of any one node is survivable now")
	daemon.events <- api.Event{At: noon, Node: "n1", Subject: "n2", Actor: "pgha", Text: "something has happened"}
	out.waitFor(t, "something has happened")
	press("s")
	out.waitFor(t, "Hand the primary over from n1 to n2?")
	press("y")
	out.waitFor(t, "switching over")
	close(goOn)
	out.waitFor(t, "n2 did not want to")
	press("\x1b")
	daemon.set(api.Status{}, errors.New("it is gone"))
	out.waitFor(t, "it is gone")
	press("q")
	if err := <-done; err != nil {
		t.Error(err)
	}
	if strings.Contains(out.String(), "\x1b[31m") || strings.Contains(out.String(), "\x1b[1;31m") {
		t.Error("it is red in spite of NO_COLOR")
	}
}

// When the terminal goes away, an operation is asked to end, and what it leaves is
// the error.
func TestScreenEnds(t *testing.T) {
	keys, typed := io.Pipe()
	out := &sink{}
	ctx, cancel := context.WithCancel(t.Context())
	o := Options{Daemon: newFake(), Explain: explain, Operate: func(ctx context.Context, _ string, _ any, step func(string)) error {
		step("begun")
		<-ctx.Done()
		return errors.New("interrupted. State now: half way")
	}}
	done := make(chan error, 1)
	go func() {
		done <- Screen(ctx, o, keys, out, []string{"TERM=xterm"}, tea.WithWindowSize(80, 24))
	}()
	out.waitFor(t, "survivable now")
	for _, s := range []string{"s", "y"} {
		if _, err := typed.Write([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	out.waitFor(t, "begun")
	cancel()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "switchover n2: interrupted. State now: half way") {
		t.Errorf("it ends with %v", err)
	}
}

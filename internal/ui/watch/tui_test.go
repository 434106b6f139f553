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

// TestRunTUI drives the program end to end through terminal input.
func TestRunTUI(t *testing.T) {
	daemon := newFakeDaemon()
	keys, keyboard := io.Pipe()
	out := &syncBuffer{}
	proceed := make(chan struct{})
	o := Options{Daemon: daemon, Explain: explain, Operate: func(ctx context.Context, kind string, request any, step func(string)) error {
		if kind != "switchover" || request != (api.SwitchoverRequest{Target: "n2"}) {
			t.Errorf("asked for %s %+v", kind, request)
		}
		step("switching over")
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-proceed:
			return errors.New("n2 did not want to")
		}
	}}
	o.Plan = func(context.Context, string, any) (api.Plan, error) {
		p := api.SwitchoverPlan("n1", "n2")
		p.Warning = "n2 lacks a slot"
		return p, nil
	}
	done := make(chan error, 1)
	go func() {
		done <- RunTUI(t.Context(), o, keys, out, []string{"TERM=xterm-256color", "NO_COLOR=yes"}, tea.WithWindowSize(100, 30))
	}()
	press := func(s string) {
		t.Helper()
		if _, err := keyboard.Write([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	out.waitFor(t, "the loss of any one node is survivable now")
	daemon.events <- api.Event{At: noon, Node: "n1", Subject: "n2", Actor: "pgha", Text: "something has happened"}
	out.waitFor(t, "something has happened")
	press("s")
	out.waitFor(t, "Switch the primary over from n1 to n2?")
	out.waitFor(t, "n2 lacks a slot")
	press("y")
	out.waitFor(t, "switching over")
	close(proceed)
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

// TestRunTUICancelsOperation checks that losing the terminal cancels a running operation and returns its error.
func TestRunTUICancelsOperation(t *testing.T) {
	keys, keyboard := io.Pipe()
	out := &syncBuffer{}
	ctx, cancel := context.WithCancel(t.Context())
	o := Options{Daemon: newFakeDaemon(), Explain: explain, Operate: func(ctx context.Context, _ string, _ any, step func(string)) error {
		step("begun")
		<-ctx.Done()
		return errors.New("interrupted. State now: half way")
	}}
	done := make(chan error, 1)
	go func() {
		done <- RunTUI(ctx, o, keys, out, []string{"TERM=xterm"}, tea.WithWindowSize(80, 24))
	}()
	out.waitFor(t, "survivable now")
	for _, s := range []string{"s", "y"} {
		if _, err := keyboard.Write([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	out.waitFor(t, "begun")
	cancel()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "switchover n2: interrupted. State now: half way") {
		t.Errorf("it ends with %v", err)
	}
}

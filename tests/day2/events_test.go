//go:build full

package day2

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// story returns all events as host shows them.
func (r *rig) story(t *testing.T, host string) []api.Event {
	t.Helper()
	var out []api.Event
	for line := range strings.Lines(r.MustRun(t, host, "events", "--lines", "0", "--json")) {
		var e api.Event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		out = append(out, e)
	}
	return out
}

// told waits until host shows an event about subject that holds text.
func (r *rig) told(t *testing.T, host string, kind api.EventKind, subject, text string) {
	t.Helper()
	err := testbed.Until(within(t, wait), "an event of kind "+string(kind)+" about "+subject+" with "+text, func() error {
		for _, e := range r.story(t, host) {
			if e.Kind == kind && e.Subject == subject && strings.Contains(e.Text, text) {
				return nil
			}
		}
		return errNotTold
	})
	if err != nil {
		t.Fatal(err)
	}
}

var errNotTold = errors.New("it is not told")

// TestEvents loses the primary's host. Every node that is left, and the one that
// comes back, must tell the same story, and Prometheus must hear of it. Before that
// somebody watches the web page.
func TestEvents(t *testing.T) {
	r := three(t)
	r.Step(t, "web page", r.page)
	r.Scenario(t, "loss of the primary", r.failoverIsReported)
}

// failoverIsReported checks the events, logs, alerts and dashboard after the primary loses power.
func (r *rig) failoverIsReported(t *testing.T) {
	p := r.prometheus(t)
	p.sees(t)
	r.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		lost := r.AwaitHealthy(t).Leader
		next := clustertest.OtherDataNode(lost)
		for _, e := range []struct{ kind, subject, text string }{
			{"membership", "n2", "joined"}, {"membership", "witness", "votes now"}, {"role", lost, "is the primary"},
		} {
			r.told(t, "witness", api.EventKind(e.kind), e.subject, e.text)
		}
		if err := r.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		r.told(t, "witness", api.EventFault, lost, "does not answer")
		r.told(t, "witness", api.EventRole, next, "is the primary")
		r.told(t, "witness", api.EventRole, next, lost+" -> "+next)
		r.AwaitCommit(t, w)
		r.mergedLog(t, lost, next)
		if err := r.PowerOn(t.Context(), lost); err != nil {
			t.Fatal(err)
		}
		r.AwaitHealthy(t)
		r.told(t, lost, api.EventFault, lost, "answers again")
		stories := map[string][]api.Event{}
		err := testbed.Until(within(t, wait), "all nodes to tell the same", func() error {
			for _, h := range []string{"n1", "n2", "witness"} {
				stories[h] = r.story(t, h)
			}
			if !slices.Equal(stories["n1"], stories["n2"]) || !slices.Equal(stories["n1"], stories["witness"]) {
				return errNotTold
			}
			return nil
		})
		if err != nil {
			t.Fatalf("%v: %+v", err, stories)
		}
		for _, e := range stories[lost] {
			t.Logf("%s  %s  %s  %s", e.At.Format("15:04:05.000"), e.Kind, e.Subject, e.Text)
		}
		p.tells(t, "PghaFailover")
	})
	p.sees(t)
	p.fillsDashboard(t)
}

// mergedLog: what the nodes that are left have written is one log, which says why next
// has taken over from lost, and that lost cannot be asked.
func (r *rig) mergedLog(t *testing.T, lost, next string) {
	t.Helper()
	var text string
	clustertest.Must(t, testbed.Until(within(t, wait), "the log of all that are left", func() error { // who is busy may answer too late
		out, err := r.Host(next).Command(within(t, wait), bin, "logs", "--all-nodes", "--since", "5m").CombinedOutput()
		text = string(out)
		for _, want := range []string{"the log of " + lost + " cannot be read", "taking over: " + lost + " has not renewed its promise for ", "\nwitness "} {
			if err == nil && !strings.Contains(text, want) {
				err = fmt.Errorf("it does not say %q", want)
			}
		}
		if err != nil {
			return fmt.Errorf("%w:\n%s", err, text)
		}
		return nil
	}))
	var last time.Time
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 3 || f[0] != next && f[0] != "witness" {
			continue // the rest of a record, or about a node
		}
		at, err := time.ParseInLocation("2006-01-02 15:04:05.000", f[1]+" "+f[2], time.Local)
		if err != nil {
			t.Fatal(err)
		}
		if at.Before(last.Add(-time.Second)) { // PostgreSQL's processes write past each other
			t.Errorf("out of order: %s", line)
		}
		last = at
	}
}

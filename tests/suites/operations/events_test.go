//go:build full

package operations

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

func (r *testRig) events(t *testing.T, host string) []api.Event {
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

// awaitEvent waits until host lists an event about subject that contains text.
func (r *testRig) awaitEvent(t *testing.T, host string, kind api.EventKind, subject, text string) {
	t.Helper()
	err := testbed.Until(timeoutCtx(t, waitTimeout), "an event of kind "+string(kind)+" about "+subject+" with "+text, func() error {
		for _, e := range r.events(t, host) {
			if e.Kind == kind && e.Subject == subject && strings.Contains(e.Text, text) {
				return nil
			}
		}
		return errEventMissing
	})
	if err != nil {
		t.Fatal(err)
	}
}

var errEventMissing = errors.New("it is not told")

// testFailoverReporting checks the events, logs, alerts and dashboard after the primary loses power.
func (r *testRig) testFailoverReporting(t *testing.T) {
	p := r.startPrometheus(t)
	p.awaitHealthy(t)
	r.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		lost := r.AwaitHealthy(t).Leader
		next := clustertest.OtherDataNode(lost)
		for _, e := range []struct{ kind, subject, text string }{
			{"membership", "n2", "joined"}, {"membership", "witness", "is now a voter"}, {"role", lost, "is the primary"},
		} {
			r.awaitEvent(t, "witness", api.EventKind(e.kind), e.subject, e.text)
		}
		if err := r.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		r.awaitEvent(t, "witness", api.EventFault, lost, "does not answer")
		r.awaitEvent(t, "witness", api.EventRole, next, "is the primary")
		r.awaitEvent(t, "witness", api.EventRole, next, lost+" -> "+next)
		r.AwaitCommit(t, w)
		r.checkMergedLog(t, lost, next)
		if err := r.PowerOn(t.Context(), lost); err != nil {
			t.Fatal(err)
		}
		r.AwaitHealthy(t)
		r.awaitEvent(t, lost, api.EventFault, lost, "answers again")
		eventsByHost := map[string][]api.Event{}
		err := testbed.Until(timeoutCtx(t, waitTimeout), "all nodes to tell the same", func() error {
			for _, h := range []string{"n1", "n2", "witness"} {
				eventsByHost[h] = r.events(t, h)
			}
			if !slices.Equal(eventsByHost["n1"], eventsByHost["n2"]) || !slices.Equal(eventsByHost["n1"], eventsByHost["witness"]) {
				return errEventMissing
			}
			return nil
		})
		if err != nil {
			t.Fatalf("%v: %+v", err, eventsByHost)
		}
		for _, e := range eventsByHost[lost] {
			t.Logf("%s  %s  %s  %s", e.At.Format("15:04:05.000"), e.Kind, e.Subject, e.Text)
		}
		p.awaitAlert(t, "PghaFailover")
	})
	p.awaitHealthy(t)
	p.checkDashboard(t)
}

// checkMergedLog checks the merged log of the surviving nodes. It must be ordered, explain why next took over, and state that the
// lost node's log is unavailable.
func (r *testRig) checkMergedLog(t *testing.T, lost, next string) {
	t.Helper()
	var text string
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "the log of all that are left", func() error { // a busy node may time out
		out, err := r.Host(next).Command(timeoutCtx(t, waitTimeout), bin, "logs", "--all-nodes", "--since", "5m").CombinedOutput()
		text = string(out)
		for _, want := range []string{"the log of " + lost + " cannot be read",
			"taking over: " + lost + " has not renewed its write lease for ", "\nwitness "} {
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
			continue // a continuation line or a notice about a node
		}
		at, err := time.ParseInLocation("2006-01-02 15:04:05.000", f[1]+" "+f[2], time.Local)
		if err != nil {
			t.Fatal(err)
		}
		if at.Before(last.Add(-time.Second)) { // PostgreSQL processes log slightly out of order
			t.Errorf("out of order: %s", line)
		}
		last = at
	}
}

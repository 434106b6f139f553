package databases

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// probeRun drives a plan through passes, against databases that fail while broken returns true.
type probeRun struct {
	probePlan
	names  []string
	now    time.Time
	probes map[string]int
}

func newProbeRun(databases int) *probeRun {
	r := &probeRun{probePlan: probePlan{primary: "n1"}, names: []string{defaultDatabase}, probes: map[string]int{}}
	for i := range databases {
		r.names = append(r.names, fmt.Sprint("db", i))
	}
	return r
}

func (r *probeRun) run(t *testing.T, passes int, broken func(string) bool) {
	t.Helper()
	for range passes {
		r.now = r.now.Add(probeInterval)
		r.setDatabases(r.names, r.now)
		due := r.due(r.now, false)
		if len(due) > 2 {
			t.Fatalf("one pass probes %q", due)
		}
		for _, name := range due {
			var err error
			if broken(name) {
				err = errors.New("no entry")
			}
			r.probes[name]++
			r.record(name, err, r.now)
		}
	}
}

func TestProbePlan(t *testing.T) {
	none, all := func(string) bool { return false }, func(string) bool { return true }
	t.Run("covers all databases in turn", func(t *testing.T) {
		r := newProbeRun(1000)
		r.run(t, 1010, none)
		if len(r.probes) != 1001 || r.failure() != nil {
			t.Errorf("%d databases were probed, with the failure %v", len(r.probes), r.failure())
		}
	})
	t.Run("reports a broken server within four passes", func(t *testing.T) {
		for _, databases := range []int{0, 3, 1000} {
			r := newProbeRun(databases)
			r.run(t, 20, none)
			r.run(t, 2, all)
			if err := r.failure(); err != nil {
				t.Errorf("%d databases: two failures are reported: %v", databases, err)
			}
			r.run(t, 2, all)
			if err := r.failure(); err == nil || !strings.Contains(err.Error(), "no entry") {
				t.Errorf("%d databases: the failure is %v", databases, err)
			}
			r.run(t, 50, all)
			r.run(t, 8, none)
			if err := r.failure(); err != nil {
				t.Errorf("%d databases: the failure outlasts the repair: %v", databases, err)
			}
		}
	})
	t.Run("spares the log of a database that stays broken", func(t *testing.T) {
		r := newProbeRun(2)
		r.run(t, 360, func(name string) bool { return name == "db1" })
		if err := r.failure(); r.probes["db1"] > 90 || err == nil || !strings.Contains(err.Error(), "database db1") {
			t.Errorf("%d probes in an hour, and the failure %v", r.probes["db1"], err)
		}
		r.names = r.names[:2]
		if r.run(t, 1, none); r.failure() != nil {
			t.Errorf("a dropped database is reported: %v", r.failure())
		}
	})
}

func TestProbeConfirmsFailureInTime(t *testing.T) {
	for _, pooled := range []bool{false, true} {
		plan := probePlan{primary: "n1"}
		plan.setDatabases([]string{defaultDatabase}, time.Now())
		var elapsed time.Duration
		for plan.failure() == nil {
			elapsed += plan.interval(pooled)
			plan.record(defaultDatabase, errors.New("refused"), time.Now())
		}
		if elapsed != 30*time.Second {
			t.Errorf("pooled=%t: the failure is reported after %v, want 30s", pooled, elapsed)
		}
	}
}

func TestPooledProbeWithoutDefaultDatabase(t *testing.T) {
	plan, start := probePlan{primary: "n1"}, time.Now()
	plan.setDatabases([]string{"app"}, start)
	if got := plan.due(start.Add(revisitDelay), true); len(got) != 1 || got[0] != "app" {
		t.Errorf("the databases %q are due, want app", got)
	}
}

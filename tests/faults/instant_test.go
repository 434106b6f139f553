//go:build full

package faults

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/lab/testbed"
	"pgha/tests/clustertest"
)

// instantFaults are the faults that a cluster with the profile instant goes through.
var instantFaults = []string{"power-off", "link-silent"}

// TestInstant: with the profile instant others follow a lost primary, and never beside it.
//
// With PGHA_TIMES it does each fault so often, on a machine that has nothing else to do:
// then they do not wait for the promise either, and a pgha that is killed is no lost primary.
func TestInstant(t *testing.T) {
	times, instantFaults := 1, instantFaults
	calm := os.Getenv("PGHA_TIMES")
	if calm != "" {
		var err error
		if times, err = strconv.Atoi(calm); err != nil {
			t.Fatalf("PGHA_TIMES must be a number: %v", err)
		}
		instantFaults = append(slices.Clone(instantFaults), "pgha-killed")
	}
	c := newCluster(t, "--profile", "instant")
	defer func() { c.close(t) }()
	for _, name := range instantFaults {
		f := faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
		var gaps []time.Duration
		quick := f.expect != moves || calm == ""
		// A host that is busy may have lost contact just before: then the promise counts.
		for i := 0; i < times || !quick && i < times+2; i++ {
			passed := t.Run(fmt.Sprintf("%s/%d", name, i+1), func(t *testing.T) {
				defer func() {
					if t.Failed() {
						clustertest.ShowLogs(t, c.dir)
					}
				}()
				epoch := uint64(0)
				f, inject := f, f.inject
				f.inject = func(r *trial) func() {
					epoch = c.inContact(t, r.leader)
					return inject(r)
				}
				gaps = append(gaps, f.run(c, t, uint64(i)).gap)
				if f.expect == moves {
					quick = c.followed(t, epoch) || quick
				}
			})
			if !passed {
				c.close(t)
				c = newCluster(t, "--profile", "instant")
			}
		}
		if !quick && len(gaps) > 0 {
			t.Errorf("%s: the next primary has always waited for the promise", name)
		}
		slices.Sort(gaps)
		t.Logf("%s: no row was acknowledged for %v", name, gaps)
	}
}

// inContact waits until the primary has been in contact with the others for a moment, and
// returns the epoch.
func (c *cluster) inContact(t *testing.T, leader string) uint64 {
	t.Helper()
	in := 0
	s, err := c.WaitStatus(within(t, patience), leader, "contact of the primary with the others", func(s api.Status) bool {
		if in++; s.Gate == nil || !s.Gate.Open || s.Gate.Contact < 100*time.Millisecond {
			in = 0
		}
		return in >= 3
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(s.Gate.GateText())
	return s.Gate.Epoch
}

// followed says whether the failover after that epoch waited for less than a promise.
func (c *cluster) followed(t *testing.T, epoch uint64) bool {
	t.Helper()
	var s api.Status
	err := testbed.Until(within(t, patience), "the record of the failover", func() (err error) {
		if s, err = c.Status(t.Context(), "n1"); err == nil && (s.Gate == nil || len(s.Gate.Failovers) == 0 || s.Gate.Failovers[0].Epoch <= epoch) {
			err = fmt.Errorf("none after epoch %d", epoch)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(s.Gate.Failovers, func(f gate.Failover) bool { return f.Epoch == epoch+1 })
	if i < 0 {
		t.Fatalf("no record of the failover to epoch %d: %+v", epoch+1, s.Gate.Failovers)
	}
	f := s.Gate.Failovers[i]
	t.Log(api.FailoverText(f))
	return f.Detect+f.Fence < gate.TimersFor("instant").Promise
}

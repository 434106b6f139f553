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
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// instantFaults names the faults that are tested with the instant profile.
var instantFaults = []string{"power-off", "link-silent"}

// TestInstant checks that the instant profile fails over without split-brain.
//
// PGHA_TIMES=N repeats each fault N times and requires an idle machine. It adds a killed daemon, which should not count as a lost primary.
// The rows power-off-instant and partition-instant of make bench check the speed.
func TestInstant(t *testing.T) {
	times, instantFaults := 1, instantFaults
	timesEnv := os.Getenv("PGHA_TIMES")
	if timesEnv != "" {
		var err error
		if times, err = strconv.Atoi(timesEnv); err != nil {
			t.Fatalf("PGHA_TIMES must be a number: %v", err)
		}
		instantFaults = append(slices.Clone(instantFaults), "pgha-killed")
	}
	c := newCluster(t, "--profile", "instant")
	defer func() { c.close(t) }()
	for _, name := range instantFaults {
		f := faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
		var gaps []time.Duration
		for i := range times {
			passed := t.Run(fmt.Sprintf("%s/%d", name, i+1), func(t *testing.T) {
				defer func() {
					if t.Failed() {
						clustertest.ShowLogs(t, c.dir)
					}
				}()
				epoch := uint64(0)
				f, inject := f, f.inject
				f.inject = func(r *trial) func() {
					epoch = c.waitForHeartbeats(t, r.primary)
					return inject(r)
				}
				gaps = append(gaps, f.run(c, t, uint64(i)).gap)
				if f.expect == expectFailover {
					c.checkFailoverRecord(t, epoch)
				}
			})
			if !passed {
				c.close(t)
				c = newCluster(t, "--profile", "instant")
			}
		}
		slices.Sort(gaps)
		t.Logf("%s: no row was acknowledged for %v", name, gaps)
	}
}

// waitForHeartbeats waits until the primary's heartbeats are established in three consecutive polls, and returns the epoch.
func (c *cluster) waitForHeartbeats(t *testing.T, leader string) uint64 {
	t.Helper()
	consecutive := 0
	s, err := c.WaitStatus(timeoutContext(t, waitTimeout), leader, "contact of the primary with the others", func(s api.Status) bool {
		if consecutive++; s.Gate == nil || !s.Gate.Open || s.Gate.Contact < 100*time.Millisecond {
			consecutive = 0
		}
		return consecutive >= 3
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(s.Gate.GateText())
	return s.Gate.Epoch
}

// checkFailoverRecord checks that the failover after epoch is recorded.
func (c *cluster) checkFailoverRecord(t *testing.T, epoch uint64) {
	t.Helper()
	var s api.Status
	err := testbed.Until(timeoutContext(t, waitTimeout), "the record of the failover", func() (err error) {
		if s, err = c.Status(t.Context(), "n1"); err == nil &&
			(s.Gate == nil || len(s.Gate.Failovers) == 0 || s.Gate.Failovers[0].Epoch <= epoch) {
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
	t.Log(api.FailoverText(s.Gate.Failovers[i]))
}

//go:build full

package faults

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/tests/clustertest"
)

// fault defines a failure scenario and its expected result.
type fault struct {
	name        string
	description string // for the report
	quick       bool   // not covered by tests/e2e, so it also runs outside the soak
	expect      expectation
	minDuration time.Duration
	maxGap      time.Duration // longest allowed time without an acknowledged write
	// inject starts the fault and returns a function that heals it.
	inject func(r *trial) (heal func())
	// script, if set, replaces inject and runs all steps between the trial's setup and its final checks.
	script func(r *trial)
}

// run runs one trial of the fault.
func (f fault) run(c *cluster, t *testing.T, seed uint64) trialResult {
	r := c.startTrial(t, seed)
	t.Logf("primary %s, seed %d", r.primary, seed)
	r.injectedAt = r.history.Now()
	if f.script != nil {
		f.script(r)
		return r.finishSynchronous(f.expect, f.maxGap)
	}
	heal := f.inject(r)
	switch f.expect {
	case expectFailover:
		r.waitForWriteOn(r.replica)
		r.holdFault(f.minDuration)
	case expectNoFailover:
		r.holdFault(f.minDuration)
		r.waitForWriteOn(r.primary)
	case expectEither:
		r.holdFault(f.minDuration)
		r.waitForAck("any row", r.history.Now(), func(Op) bool { return true })
	}
	heal()
	return r.finishSynchronous(f.expect, f.maxGap)
}

// TestFaults injects each quick fault once. With PGHA_SOAK=N it injects every fault N times and writes the report. -run can
// select any fault by name. Trials share a cluster until a trial fails.
func TestFaults(t *testing.T) {
	rounds, soak := 1, false
	if n := os.Getenv("PGHA_SOAK"); n != "" {
		var err error
		if rounds, err = strconv.Atoi(n); err != nil {
			t.Fatalf("PGHA_SOAK must be a number of rounds: %v", err)
		}
		soak = true
	}
	seed := uint64(1) // deterministic, except in the soak
	if soak {
		seed = uint64(time.Now().UnixNano())
	}
	if s := os.Getenv("PGHA_SEED"); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("PGHA_SEED must be a number: %v", err)
		}
	}
	t.Logf("seed %d; to repeat: PGHA_SEED=%d", seed, seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	report := report{}
	selected := strings.Contains(flag.Lookup("test.run").Value.String(), "/")
	var c *cluster
	defer func() {
		if c != nil {
			c.close(t)
		}
	}()
	runRound := func(round int, list []fault, withSites bool) {
		for _, f := range list {
			s := rng.Uint64()
			if !soak && !f.quick && !selected {
				continue
			}
			if c == nil {
				c = newRealisticCluster(t)
			}
			ok := t.Run(fmt.Sprintf("%s/%d", f.name, round+1), func(t *testing.T) {
				var res trialResult
				defer func() {
					report.add(f, res, t.Failed())
					if t.Failed() && os.Getenv("PGHA_FAULTS_KEEP") == "" {
						clustertest.ShowLogs(t, c.dir)
					}
				}()
				if withSites {
					c.addRemoteNode(t)
				}
				res = f.run(c, t, s)
			})
			if !ok { // the cluster may be broken
				c.close(t)
				c = nil
			}
		}
	}
	for round := range rounds {
		runRound(round, faults, false)
	}
	t.Run("asynchronous", func(t *testing.T) {
		if c == nil {
			c = newRealisticCluster(t)
		}
		defer func() {
			if t.Failed() {
				clustertest.ShowLogs(t, c.dir)
			}
			c.close(t) // the cluster is asynchronous now
			c = nil
		}()
		c.testAsyncFailover(t)
	})
	for round := range rounds {
		runRound(round, siteFaults, true)
	}
	if soak {
		if err := report.write(); err != nil {
			t.Error(err)
		}
	}
}

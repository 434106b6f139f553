//go:build full

package faults

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
)

// fault defines a failure scenario and its expected result.
type fault struct {
	name        string
	description string // for the report
	quick       bool   // also runs in make test-full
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
// select any fault by name.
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
	s := newSeries(t, seed)
	if soak {
		s.reportPath = cmp.Or(s.reportPath, reportPage)
	}
	selected := strings.Contains(flag.Lookup("test.run").Value.String(), "/")
	s.onlyQuick = !soak && !selected
	for round := range rounds {
		s.runRound(t, round, faults)
	}
	s.ensureCluster(t)
	t.Run("asynchronous", func(t *testing.T) {
		defer func() {
			if t.Failed() {
				clustertest.ShowLogs(t, s.cluster.dir)
			}
		}()
		s.cluster.testAsyncFailover(t)
	})
	s.closeCluster(t) // the cluster is asynchronous now
	s.withSites = true
	for round := range rounds {
		s.runRound(t, round, siteFaults)
	}
}

// series runs trials that share a cluster until a trial fails.
type series struct {
	onlyQuick  bool
	withSites  bool // the cluster has a remote node
	rng        *rand.Rand
	report     report
	reportPath string // the page that the series updates when it ends, if any
	cluster    *cluster
}

// newSeries returns a series whose cluster is destroyed when the test ends. PGHA_SEED overrides seed.
func newSeries(t *testing.T, seed uint64) *series {
	if text := os.Getenv("PGHA_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("PGHA_SEED must be a number: %v", err)
		}
	}
	t.Logf("seed %d; to repeat: PGHA_SEED=%d", seed, seed)
	s := &series{rng: rand.New(rand.NewPCG(seed, 0)), report: report{}, reportPath: os.Getenv("PGHA_FAULTS_REPORT")}
	t.Cleanup(func() { s.writeReport(t) })
	t.Cleanup(func() { s.closeCluster(t) })
	return s
}

func (s *series) writeReport(t *testing.T) {
	if s.reportPath == "" {
		return
	}
	if err := s.report.write(s.reportPath); err != nil {
		t.Error(err)
	}
}

func (s *series) ensureCluster(t *testing.T) {
	if s.cluster == nil {
		s.cluster = newRealisticCluster(t)
	}
}

func (s *series) closeCluster(t *testing.T) {
	if s.cluster != nil {
		s.cluster.close(t)
		s.cluster = nil
	}
}

// runRound runs one trial of each fault.
func (s *series) runRound(t *testing.T, round int, list []fault) {
	for _, f := range list {
		seed := s.rng.Uint64()
		if s.onlyQuick && !f.quick {
			continue
		}
		s.ensureCluster(t)
		passed := t.Run(fmt.Sprintf("%s/%d", f.name, round+1), func(t *testing.T) {
			var res trialResult
			defer func() {
				s.report.add(f, res, t.Failed())
				if t.Failed() && os.Getenv("PGHA_FAULTS_KEEP") == "" {
					clustertest.ShowLogs(t, s.cluster.dir)
				}
			}()
			if s.withSites {
				s.cluster.addRemoteNode(t)
			}
			res = f.run(s.cluster, t, seed)
		})
		if !passed { // the cluster may be broken
			s.closeCluster(t)
		}
	}
}

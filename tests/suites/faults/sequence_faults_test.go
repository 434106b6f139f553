//go:build full

package faults

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"pgha/tests/kit/testbed"
)

// sequenceFaults consist of several steps.
var sequenceFaults = append(bootOrderFaults(),
	fault{
		name: "lost-five-times", description: "the primary's host loses power five times in a row, each time returning as a replica",
		expect: expectFailover, maxGap: maxFailoverGap,
		script: func(r *trial) {
			for i := range 5 {
				r.Logf("loss %d: %s", i+1, r.primary)
				lost := r.primary
				r.powerOff(lost)
				r.waitForWriteOn(otherDataHost(lost))
				r.powerOn(lost)
				s, err := r.waitAllHealthy(timeoutContext(r.T, waitTimeout))
				r.must(err)
				if r.primary = otherDataHost(lost); s.Leader != r.primary {
					r.Fatalf("the primary is %s, want %s", s.Leader, r.primary)
				}
			}
		},
	},
	fault{
		name: "nemesis", description: "two random faults at the same time",
		expect: expectEither, maxGap: 75 * time.Second, script: runNemesis,
	},
)

// bootOrderFaults returns one fault for each order in which the hosts can boot after all lose power.
func bootOrderFaults() []fault {
	var all []fault
	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		roles := func(leader, replica string) []string {
			byRole := []string{leader, replica, "witness"}
			return []string{byRole[order[0]], byRole[order[1]], byRole[order[2]]}
		}
		names := roles("primary", "replica")
		all = append(all, fault{
			name:        "all-off-" + strings.Join(names, "-"),
			description: "all hosts lose power, then start in this order: " + strings.Join(names, ", "),
			expect:      expectEither, maxGap: 4 * time.Minute,
			script: func(r *trial) {
				r.powerOff(hosts...)
				for _, h := range roles(r.primary, r.replica) {
					r.powerOn(h)
					r.waitFor("pgha on "+h+" to answer", func() error {
						_, err := r.Status(timeoutContext(r.T, time.Minute), h)
						return err
					})
				}
			},
		})
	}
	return all
}

// nemesisFaults are the faults that runNemesis picks from. Each works on any host, even while another is active.
var nemesisFaults = []struct {
	name string
	do   func(r *trial, host string) (heal func())
}{
	{"power off", func(r *trial, h string) func() {
		r.powerOff(h)
		return func() { r.powerOn(h) }
	}},
	{"freeze", func(r *trial, h string) func() {
		r.must(r.Host(h).Freeze())
		return func() { r.must(r.Host(h).Thaw()) }
	}},
	{"isolate", func(r *trial, h string) func() {
		r.must(r.Lab.Isolate(h))
		return func() { r.must(r.Lab.Rejoin(h)) }
	}},
	{"link down", func(r *trial, h string) func() {
		r.must(r.Host(h).LinkDown())
		return func() { r.must(r.Host(h).LinkUp()) }
	}},
	{"deaf", func(r *trial, h string) func() {
		var directions []direction
		for _, o := range hosts {
			if o != h {
				directions = append(directions, direction{o, h})
			}
		}
		return r.partitionOneWay(directions...)
	}},
	{"dumb", func(r *trial, h string) func() {
		var directions []direction
		for _, o := range hosts {
			if o != h {
				directions = append(directions, direction{h, o})
			}
		}
		return r.partitionOneWay(directions...)
	}},
	{"stop pgha", func(r *trial, h string) func() { return r.suspend(h, isDaemon) }},
	{"cut etcd's peers", func(r *trial, _ string) func() { return partitionEtcdPeers(r) }},
	{"stall disks", func(r *trial, h string) func() {
		if h == "witness" {
			return r.stallDisks(5*time.Second, h, etcdVolume)
		}
		return r.stallDisks(5*time.Second, h, postgresVolume, etcdVolume)
	}},
}

// runNemesis injects two different faults, a random delay apart, and heals them in random order. Both may hit the same host, so
// the fault that needs a running host comes first.
func runNemesis(r *trial) {
	rng := rand.New(rand.NewPCG(r.seed, 1))
	first := rng.IntN(len(nemesisFaults))
	second := (first + 1 + rng.IntN(len(nemesisFaults)-1)) % len(nemesisFaults)
	if second > first { // power off has index 0 and must come last
		first, second = second, first
	}
	// At least one fault always hits the primary.
	targets := []string{r.primary, hosts[rng.IntN(len(hosts))]}
	rng.Shuffle(2, func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	delay := time.Duration(rng.IntN(4000)) * time.Millisecond
	hold := 5*time.Second + time.Duration(rng.IntN(15000))*time.Millisecond
	r.Logf("nemesis: %s %s, after %s %s %s, for %s",
		nemesisFaults[first].name, targets[0], delay, nemesisFaults[second].name, targets[1], hold)
	heals := []func(){nemesisFaults[first].do(r, targets[0])}
	r.holdFault(delay)
	heals = append(heals, nemesisFaults[second].do(r, targets[1]))
	r.holdFault(delay + hold)
	if targets[0] == targets[1] || rng.IntN(2) == 0 {
		heals[0], heals[1] = heals[1], heals[0]
	}
	for _, heal := range heals {
		heal()
	}
	for _, h := range hosts {
		r.ensureDaemonRunning(h)
	}
	r.must(testbed.Until(timeoutContext(r.T, waitTimeout), "the cluster to serve again", func() error {
		if _, err := r.waitAllHealthy(timeoutContext(r.T, waitTimeout)); err != nil {
			return fmt.Errorf("after the nemesis: %w", err)
		}
		return nil
	}))
}

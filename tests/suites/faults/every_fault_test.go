//go:build full && extended

package faults

import (
	"slices"
	"testing"
)

// TestEveryFault injects each fault once, except those of the two tests below.
func TestEveryFault(t *testing.T) {
	saturatesCPU := func(f fault) bool {
		return slices.ContainsFunc(cpuFaults, func(cpu fault) bool { return cpu.name == f.name })
	}
	newSeries(t, 1).runRound(t, 0, slices.DeleteFunc(slices.Clone(faults), saturatesCPU))
}

func TestEverySiteFault(t *testing.T) {
	s := newSeries(t, 1)
	s.withSites = true
	s.runRound(t, 0, siteFaults)
}

// TestEveryCPUFault starves other tests, so make test-extended runs it alone.
func TestEveryCPUFault(t *testing.T) { newSeries(t, 1).runRound(t, 0, cpuFaults) }

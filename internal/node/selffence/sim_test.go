package selffence

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

// The invariants.
const (
	laterStops     = "a node of the newest generation is stopped"
	laterIsDown    = "the newest generation does not serve"
	earlierServes  = "an earlier generation accepts writes"
	lossIsHidden   = "the only copy of a commit is stopped without a word"
	formerStaysOut = "a kept member has not rejoined"
)

func (w *simWorld) fail(invariant string, h *simHost) {
	w.violations = append(w.violations, fmt.Sprintf("%s: %s at %s", invariant, h.member.Name, h.member.Addr))
}

// newSimWorld creates a cluster of two data nodes and a witness.
func newSimWorld(t *testing.T, seed uint64, released bool, counts map[string]int) *simWorld {
	dir, err := os.MkdirTemp("/dev/shm", "pgha-simulation-") // every mark is synced to disk
	if err != nil {
		dir = t.TempDir()
	}
	w := &simWorld{t: t, random: rand.New(rand.NewPCG(seed, 1)), dir: dir, released: released, counts: counts}
	first := &store{generation: Generation{Number: 1}, voters: map[netip.Addr]bool{netip.MustParseAddr("10.0.0.1"): true},
		commits: map[int]bool{}}
	w.stores, first.primary = []*store{first}, &simHost{}
	w.join(first, "n1", cluster.RoleData, "")
	w.join(first, "n2", cluster.RoleData, "")
	w.join(first, "witness", cluster.RoleWitness, "")
	return w
}

func (w *simWorld) close() { _ = os.RemoveAll(w.dir) }

// runSchedule creates a cluster with a remote replica, runs random steps, and then restores the link and the hosts.
func runSchedule(t *testing.T, seed uint64, released bool, counts map[string]int) *simWorld {
	w := newSimWorld(t, seed, released, counts)
	defer w.close()
	w.join(w.stores[0], "r1", cluster.RoleData, "west")
	for range 10 + w.random.IntN(70) {
		w.runRandomStep()
		w.checkStoppedHosts()
	}
	w.heal()
	w.checkOutcome()
	return w
}

// heal restores the link and boots the hosts in a random order. The host that started the newest generation may stay off.
func (w *simWorld) heal() {
	w.linkIsCut = false
	var lost *simHost
	if newest := w.newestStore(); len(newest.voters) >= 3 && w.random.IntN(2) == 0 {
		isAuthor := func(h *simHost) bool { return h.member.Name == newest.generation.By || newest.generation.By == "" }
		lost = w.hosts[slices.IndexFunc(w.hosts, isAuthor)]
	}
	w.record("heal", "")
	for _, i := range w.random.Perm(len(w.hosts)) {
		if h := w.hosts[i]; (h.Monitor == nil) != (h == lost) {
			w.togglePower(h)
		}
		w.tick(pick(w, w.hosts))
		w.checkStoppedHosts()
	}
	for range 6 {
		w.tickAll(nil)
		w.checkStoppedHosts()
	}
}

// newestStore orders the generations by its own rule.
func (w *simWorld) newestStore() *store {
	newest := w.stores[0]
	for _, s := range w.stores {
		if s.generation.Number >= newest.generation.Number {
			newest = s
		}
	}
	return newest
}

// checkStoppedHosts checks the message of each host that has just gone out of service.
func (w *simWorld) checkStoppedHosts() {
	for _, h := range w.hosts {
		if h.Monitor == nil || h.CanServe() || h.hasStopped {
			continue
		}
		h.hasStopped = true
		status := h.OutOfService()
		w.record("stop", "of %s: %s", h.member.Name, status.Verdict)
		for commit := range h.commits {
			hasCopy := func(other *simHost) bool {
				return other != h && (other.commits[commit] || other.aside[commit] || other.wasRolledBack)
			}
			if !slices.ContainsFunc(w.hosts, hasCopy) && !strings.Contains(status.Verdict, "may exist only on this node") {
				w.fail(lossIsHidden, h)
			}
		}
	}
}

func (w *simWorld) checkOutcome() {
	s := w.newestStore()
	var intact []*simHost // the running members of s that have joined it
	votes := 0
	for _, m := range s.members {
		if h := w.hostAt(m.Addr); h.Monitor != nil && h.store == s && !h.wasRolledBack {
			intact = append(intact, h)
			if s.voters[m.Addr] {
				votes++
			}
		}
	}
	for _, h := range intact {
		if !h.CanServe() {
			w.fail(laterStops, h)
		}
	}
	if votes <= len(s.voters)/2 || !slices.Contains(intact, s.primary) { // an operator must recover the quorum or the primary
		w.counts["needs a recovery"]++
		return
	}
	if w.findPrimary(s) == nil {
		w.fail(laterIsDown, s.primary)
	}
	for _, m := range s.members {
		h := w.hostAt(m.Addr)
		wasRemoved := slices.ContainsFunc(h.store.former, func(f cluster.FormerMember) bool { return f.Addr == m.Addr })
		mustJoin := h.store == s || slices.Contains(s.generation.Ancestors, h.store.generation.ID) && !w.hasIndependentGeneration()
		if h.Monitor != nil && !h.wasRolledBack && !wasRemoved && mustJoin && (h.store != s || !w.hasQuorum(h)) {
			w.fail(formerStaysOut, h)
		}
	}
	for _, earlier := range w.stores {
		// The rule assumes that the two generations have a running member in common.
		isShared := func(m cluster.Member) bool {
			return w.hostAt(m.Addr).Monitor != nil && !w.hostAt(m.Addr).wasRolledBack && slices.ContainsFunc(s.members, sameHostAs(m))
		}
		if primary := w.findPrimary(earlier); earlier != s && primary != nil && slices.ContainsFunc(earlier.members, isShared) {
			w.fail(earlierServes, primary)
		}
	}
}

// hasIndependentGeneration reports whether a generation is no ancestor of the newest. The members that it has stopped need a reset.
func (w *simWorld) hasIndependentGeneration() bool {
	newest := w.newestStore()
	return slices.ContainsFunc(w.stores, func(s *store) bool {
		return s != newest && !slices.Contains(newest.generation.Ancestors, s.generation.ID)
	})
}

// TestShortGenerationSimulation plays the first schedules of TestGenerationSimulation.
func TestShortGenerationSimulation(t *testing.T) { simulate(t, 1, 8) }

// simulate checks the invariants in each schedule, and returns the number of steps of each kind.
func simulate(t *testing.T, first, schedules uint64) map[string]int {
	t.Helper()
	counts := map[string]int{}
	for seed := first; seed < first+schedules; seed++ {
		if w := runSchedule(t, seed, false, counts); len(w.violations) > 0 {
			t.Fatalf("PGHA_FIRST=%d: %q\n%s", seed, w.violations, strings.Join(w.steps, "\n"))
		}
	}
	return counts
}

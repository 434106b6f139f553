package selffence

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

// These schedules add a backup repository, recovered copies of a host, and an operator who overrules them.

const (
	copyStopsOriginal = "a test copy has stopped the original"
	copyIsStopped     = "the original has stopped a detached copy"
	takeoverIsIgnored = "the former cluster serves after a takeover"
	recoveryIsStopped = "a node that has overruled a generation or a rollback does not serve"
)

// simBundle is a generation in the repository.
type simBundle struct {
	Generation
	originalArchived bool // while it began
}

type copiesWorld struct {
	*simWorld
	original   *store
	bundles    []simBundle
	copies     []*simHost
	isReplaced bool // by an operator's decision
	// believesAll makes a primary give way to each later bundle, as version 0.5.0 does.
	believesAll bool
}

// recoverOn starts a generation without the other members.
func (w *copiesWorld) recoverOn(h *simHost, tookOver, detached bool) Generation {
	number := h.Newest().Number
	for _, b := range w.bundles {
		if tookOver { // it has read the repository
			number = max(number, b.Number)
		}
	}
	g, err := h.NewGeneration(number+1, "", nil)
	w.must(err)
	g.At, g.TookOver, g.Detached = w.now(), tookOver, detached
	if !detached {
		g.Former = h.n.OtherMembers()
	}
	h.store = &store{generation: g, members: []cluster.Member{h.member}, voters: map[netip.Addr]bool{h.member.Addr: true},
		revision: h.world.Revision + 1000, primary: h, commits: maps.Clone(h.commits)}
	w.must(h.SetGeneration(g))
	w.must(h.Resume())
	w.reconcile(h)
	return g
}

// recoverCopy recovers a copy of h where it reaches no member.
func (w *copiesWorld) recoverCopy(h *simHost) {
	if !h.isInService() || h.member.Role != cluster.RoleData {
		return
	}
	c := &simHost{member: h.member, disk: h.clone(), dir: w.copyFiles(h.dir), isIsolated: true}
	c.member.Addr = netip.AddrFrom4([4]byte{10, 9, 0, byte(len(w.hosts))})
	w.hosts, w.copies = append(w.hosts, c), append(w.copies, c)
	w.boot(c)
	kind, archives := pick(w.simWorld, []string{"detached copy", "blind copy", "takeover"}), w.findPrimary(w.original) != nil
	g := w.recoverOn(c, kind == "takeover", kind == "detached copy")
	w.record(kind, "of %s, generation %d", h.member.Name, g.Number)
	// A detached copy stores a bundle only if an operator gives it the repository and its passphrase again.
	w.bundles = append(w.bundles, simBundle{g, archives})
	w.isReplaced = w.isReplaced || g.TookOver || !archives && !g.Detached
}

// meetCopies lets h and the detached copies call each other.
func (w *copiesWorld) meetCopies(h *simHost) {
	for _, c := range w.copies {
		if h.Monitor == nil || !c.Generation().Detached {
			continue
		}
		for from, to := range map[*simHost]*simHost{h: c, c: h} {
			caller := sender{name: from.member.Name, isDataNode: from.member.Role == cluster.RoleData}
			from.processMessage(to.member.Name, to.answer(caller, from.messageFor(to.member.Name)))
		}
		if !c.CanServe() {
			w.fail(copyIsStopped, c)
		}
	}
}

func (w *copiesWorld) scan(*simHost) {
	if primary := w.findPrimary(w.original); primary != nil {
		for _, b := range w.bundles {
			if w.believesAll || !DecideRival(b.Generation, b.originalArchived) {
				primary.ObserveGeneration(b.Generation)
			}
		}
	}
}

func runCopiesSchedule(t *testing.T, seed uint64, believesAll bool, counts map[string]int) *simWorld {
	w := &copiesWorld{simWorld: newSimWorld(t, seed, false, counts), believesAll: believesAll}
	defer w.close()
	w.original = w.stores[0]
	members := slices.Clone(w.hosts)
	steps := []func(*simHost){w.tick, w.tickAll, w.write, w.togglePower, w.switchOver, w.recoverCopy, w.meetCopies, w.scan}
	for range 5 + w.random.IntN(20) {
		pick(w.simWorld, steps)(pick(w.simWorld, members))
	}
	for _, h := range members {
		if h.Monitor == nil {
			w.togglePower(h)
		}
	}
	w.settle()
	switch h, serves := w.original.primary, w.findPrimary(w.original) != nil; {
	case serves && w.isReplaced:
		w.fail(takeoverIsIgnored, h)
	case serves:
		w.takeSnapshot(h)
		w.write(h)
		w.tickAll(nil)
		w.rollBack(nil)
		w.boot(h)
		w.overrule(h)
	case !w.isReplaced:
		w.fail(copyStopsOriginal, h)
		fallthrough
	default:
		w.overrule(h)
	}
	return w.simWorld
}

func (w *copiesWorld) settle() {
	for range 3 {
		w.tickAll(nil)
		w.scan(nil)
	}
}

// overrule recovers the fenced host h. It must stay in service, also after a restart, and all other clusters must stop.
func (w *copiesWorld) overrule(h *simHost) {
	w.record("overrule "+h.Fenced().Kind, "on %s", h.member.Name)
	g, former := w.recoverOn(h, true, false), w.original
	w.original = h.store
	for range 2 {
		w.settle()
		if !w.isPrimary(h) {
			w.fail(recoveryIsStopped, h)
		}
		w.powerOff(h)
		w.boot(h)
	}
	if primary := w.findPrimary(former); primary != nil {
		w.fail(takeoverIsIgnored, primary)
	}
	for _, c := range w.copies {
		c.ObserveGeneration(g)
		if c.CanServe() != c.Generation().Detached {
			w.fail(takeoverIsIgnored+", or "+copyIsStopped, c)
		}
	}
}

func TestCopiesSimulation(t *testing.T) {
	counts, stoppedByRelease := map[string]int{}, false
	for seed := range uint64(40) {
		if w := runCopiesSchedule(t, seed, false, counts); len(w.violations) > 0 {
			t.Fatalf("seed %d: %q\n%s", seed, w.violations, strings.Join(w.steps, "\n"))
		}
		// The release's rule stops the original, which an operator can then rescue.
		for _, violation := range runCopiesSchedule(t, seed, true, map[string]int{}).violations {
			stoppedByRelease = true
			if !strings.HasPrefix(violation, copyStopsOriginal) {
				t.Errorf("seed %d, with the release's rule: %s", seed, violation)
			}
		}
	}
	if !stoppedByRelease {
		t.Error("no schedule shows the fault of version 0.5.0")
	}
	for _, kind := range []string{"detached copy", "blind copy", "takeover", "overrule " + KindReplaced, "overrule " + KindDiskRolledBack} {
		if counts[kind] == 0 {
			t.Errorf("no step of the kind %q", kind)
		}
	}
}

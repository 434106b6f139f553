package selffence

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

var simKey = cluster.SealingKey{1}

var simSites = []string{"", "west"}

// simSteps lists the steps with their weights. A step does nothing if pgha would refuse it.
var simSteps = []struct {
	weight int
	run    func(*simWorld, *simHost)
}{
	{20, (*simWorld).tick},
	{6, (*simWorld).tickAll},
	{10, (*simWorld).write},
	{4, (*simWorld).toggleLink},
	{8, (*simWorld).togglePower},
	{2, (*simWorld).powerOffSite},
	{10, (*simWorld).addMember},
	{4, (*simWorld).removeMember},
	{3, (*simWorld).replaceMember},
	{4, (*simWorld).switchOver},
	{6, (*simWorld).moveAsPlanned},
	{14, (*simWorld).moveByForce},
	{2, (*simWorld).takeSnapshot},
	{2, (*simWorld).rollBack},
}

func pick[T any](w *simWorld, from []T) T { return from[w.random.IntN(len(from))] }

func (w *simWorld) runRandomStep() {
	var choices []int
	for i, s := range simSteps {
		choices = append(choices, slices.Repeat([]int{i}, s.weight)...)
	}
	simSteps[pick(w, choices)].run(w, pick(w, w.hosts))
}

func (w *simWorld) tickAll(*simHost) {
	for _, i := range w.random.Perm(len(w.hosts)) {
		w.tick(w.hosts[i])
	}
}

func (w *simWorld) isPrimary(h *simHost) bool { return w.findPrimary(h.store) == h }

func (w *simWorld) write(h *simHost) {
	if primary := w.findPrimary(h.store); primary != nil {
		commit := int(w.now().Unix())
		h.store.commits[commit], primary.commits[commit] = true, true
		w.must(primary.marks.increment(primary.n.Paths.Marks()))
		w.record("write", "%d on %s", commit, primary.member.Name)
	}
}

func (w *simWorld) toggleLink(*simHost) {
	w.linkIsCut = !w.linkIsCut
	w.record("link", "cut: %t", w.linkIsCut)
}

func (w *simWorld) togglePower(h *simHost) {
	w.record("power", "of %s on: %t", h.member.Name, h.Monitor == nil)
	if h.Monitor == nil {
		w.boot(h)
		return
	}
	w.powerOff(h)
}

func (w *simWorld) powerOffSite(h *simHost) {
	for _, other := range w.hosts {
		if other.member.Site == h.member.Site && other.Monitor != nil {
			w.togglePower(other)
		}
	}
}

// join adds a new host to a store.
func (w *simWorld) join(s *store, name string, role cluster.NodeRole, site string) *simHost {
	addr := netip.AddrFrom4([4]byte{10, byte(slices.Index(simSites, site)), 0, byte(len(w.hosts) + 1)})
	m, err := cluster.SignMember(&simKey, "", cluster.Member{Name: name, Role: role, Site: site, Addr: addr, JoinedAt: w.now()})
	w.must(err)
	s.members = append(slices.Clone(s.members), m)
	s.revision++
	h := &simHost{member: m, disk: disk{store: s, commits: map[int]bool{}, aside: map[int]bool{}}}
	h.world.Members = s.members
	h.dir, err = os.MkdirTemp(w.dir, "")
	w.must(err)
	w.must(os.WriteFile(config.Paths{Lib: h.dir}.State(), []byte(`{"cluster_id":"c","node":"`+name+`"}`), 0o600))
	w.hosts = append(w.hosts, h)
	for _, other := range w.hosts { // the running members see the new one before it starts
		if other != h && other.runsEtcd(s) {
			w.reconcile(other)
		}
	}
	w.boot(h)
	w.must(h.SetGeneration(s.generation))
	w.record("join", "of %s (%s, site %q) to generation %d", name, role, site, s.generation.Number)
	w.reconcile(h)
	return h
}

func (w *simWorld) addMember(h *simHost) {
	primary := w.findPrimary(h.store)
	site := pick(w, simSites)
	if primary == nil || len(h.store.members) >= cluster.MaxMembersWithSites {
		return
	}
	if w.linkIsCut {
		site = primary.member.Site
	}
	w.join(h.store, fmt.Sprint("h", len(w.hosts)), pick(w, []cluster.NodeRole{cluster.RoleData, cluster.RoleWitness}), site)
}

// remove removes h from a random store that has it and a primary, and returns that store or nil.
func (w *simWorld) remove(h *simHost) *store {
	s := pick(w, w.stores)
	primary := w.findPrimary(s)
	if primary == nil || primary == h || !slices.ContainsFunc(s.members, sameHostAs(h.member)) {
		return nil
	}
	s.members = slices.DeleteFunc(slices.Clone(s.members), sameHostAs(h.member))
	f := cluster.FormerMember{Name: h.member.Name, Addr: h.member.Addr, MemberID: s.generation.Number<<8 | h.etcdID()&0xff, Why: "removed"}
	s.former = append([]cluster.FormerMember{f}, s.former...)
	delete(s.voters, h.member.Addr)
	w.record("removal", "of %s from generation %d", h.member.Name, s.generation.Number)
	w.reconcile(primary)
	return s
}

func (w *simWorld) removeMember(h *simHost) { w.remove(h) }

func (w *simWorld) replaceMember(h *simHost) {
	if s := w.remove(h); s != nil && (!w.linkIsCut || h.member.Site == s.generation.Site) {
		w.join(s, h.member.Name, h.member.Role, h.member.Site)
	}
}

func (w *simWorld) switchOver(h *simHost) {
	if w.findPrimary(h.store) != nil && !w.isPrimary(h) && w.canLead(h, h.store) {
		h.store.primary = h
		w.record("switchover", "to %s", h.member.Name)
	}
}

func (h *simHost) canMove() bool {
	return h.isInService() && h.member.Role == cluster.RoleData && h.member.Site != h.Newest().Site
}

func (w *simWorld) moveAsPlanned(h *simHost) {
	isAbsent := func(m cluster.Member) bool {
		return w.hostAt(m.Addr).store != h.store || !w.hasQuorum(w.hostAt(m.Addr))
	}
	if !h.canMove() || w.findPrimary(h.store) == nil || !w.hasQuorum(h) || slices.ContainsFunc(h.store.members, isAbsent) {
		return
	}
	w.reconcile(h)
	w.beginGeneration(h, nil)
	w.record("planned move", "to %s, generation %d", h.member.Name, h.Generation().Number)
}

func (w *simWorld) moveByForce(h *simHost) {
	if !h.canMove() {
		return
	}
	for _, m := range h.n.OtherMembers() {
		if m.Role == cluster.RoleData && m.Site != h.member.Site && w.areLinked(h, w.hostAt(m.Addr)) {
			return
		}
	}
	w.beginGeneration(h, h.n.OtherMembers())
	w.record("forced move", "to %s, generation %d", h.member.Name, h.Generation().Number)
}

// beginGeneration continues from what h knows, with h as the only voter.
func (w *simWorld) beginGeneration(h *simHost, former []cluster.Member) {
	var kept []string
	for _, m := range h.n.OtherMembers() {
		kept = append(kept, m.Name)
	}
	g, err := h.NewGeneration(h.Newest().Number+1, h.member.Site, kept)
	w.must(err)
	g.At, g.Former = w.now(), slices.Concat(h.Generation().Former, former)
	w.must(h.SetGeneration(g))
	h.store = &store{generation: g, members: h.world.Members, former: h.world.Former, voters: map[netip.Addr]bool{h.member.Addr: true},
		revision: h.world.Revision + 1000, primary: h, commits: maps.Clone(h.commits)}
	w.stores = append(w.stores, h.store)
	w.reconcile(h)
}

func (w *simWorld) takeSnapshot(h *simHost) {
	if h.isInService() {
		saved := h.clone()
		h.snapshot, h.snapshotFiles = &saved, w.copyFiles(h.dir)
		w.record("snapshot", "of %s", h.member.Name)
	}
}

func (w *simWorld) rollBack(*simHost) {
	for _, h := range w.hosts {
		if h.snapshot != nil {
			h.Monitor, h.disk, h.dir = nil, *h.snapshot, h.snapshotFiles
			h.snapshot, h.wasRolledBack, h.hasStopped = nil, true, false
			w.record("rollback", "of %s", h.member.Name)
			return
		}
	}
}

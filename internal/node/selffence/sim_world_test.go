package selffence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// The simulation runs a real Monitor, with its files, on each host of two sites. It models the network, the firewall's sources, etcd's
// quorum and the commits. Within one generation it assumes what the gate's simulation shows: one primary, which has every commit.

// store is the etcd cluster of a generation.
type store struct {
	generation Generation
	members    []cluster.Member
	former     []cluster.FormerMember
	voters     map[netip.Addr]bool
	revision   int64
	primary    *simHost
	commits    map[int]bool
}

// disk is the state of a host that a snapshot covers, beside its files.
type disk struct {
	store   *store
	world   node.World
	removed *config.Removal
	commits map[int]bool
	aside   map[int]bool // in data that the host has moved aside
}

func (d disk) clone() disk {
	d.commits, d.aside = maps.Clone(d.commits), maps.Clone(d.aside)
	return d
}

type simHost struct {
	*Monitor // nil while the host is off
	disk
	member cluster.Member
	dir    string

	snapshot      *disk
	snapshotFiles string
	wasRolledBack bool
	isIsolated    bool // a test copy in a network of its own
	hasStopped    bool // and the reason has been checked
}

func (h *simHost) isInService() bool { return h.Monitor != nil && h.CanServe() }

// runsEtcd reports whether h takes part in s.
func (h *simHost) runsEtcd(s *store) bool {
	return h.isInService() && h.store == s && h.Following() == nil && slices.ContainsFunc(s.members, sameHostAs(h.member))
}

type simWorld struct {
	t      *testing.T
	random *rand.Rand
	dir    string
	// released makes the hosts treat unknown senders, member lists and removals as version 0.3.0 does.
	released bool

	hosts      []*simHost
	stores     []*store // oldest first
	linkIsCut  bool
	clock      int64
	steps      []string
	counts     map[string]int
	violations []string
}

func (w *simWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *simWorld) record(kind, format string, args ...any) {
	w.counts[kind]++
	w.steps = append(w.steps, kind+" "+fmt.Sprintf(format, args...))
}

func (w *simWorld) now() time.Time {
	w.clock++
	return time.Unix(w.clock, 0).UTC()
}

func (w *simWorld) hostAt(addr netip.Addr) *simHost {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *simHost) bool { return h.member.Addr == addr })]
}

func (w *simWorld) areLinked(a, b *simHost) bool {
	if a != b && (a.isIsolated || b.isIsolated) {
		return false
	}
	return a.Monitor != nil && b.Monitor != nil && (!w.linkIsCut || a.member.Site == b.member.Site)
}

// isMemberFor reports whether the firewall of h admits peer to all ports.
func isMemberFor(h, peer *simHost) bool {
	return slices.ContainsFunc(h.n.World().Members, func(m cluster.Member) bool { return m.Addr == peer.member.Addr })
}

// admitsToAPI reports whether the firewall of h admits peer to the API.
func (w *simWorld) admitsToAPI(h, peer *simHost) bool {
	addr, reports := peer.member.Addr, map[string]api.Report{}
	for _, m := range h.n.World().Members {
		if other := w.hostAt(m.Addr); w.areLinked(h, other) && isMemberFor(other, h) {
			reports[m.Name] = api.Report{}
		}
	}
	return w.released || // as within the clients' network
		isMemberFor(h, peer) || slices.Contains(h.FormerAddrs(), addr) ||
		slices.ContainsFunc(h.n.World().Former, func(f cluster.FormerMember) bool { return f.Addr == addr }) ||
		slices.ContainsFunc(h.n.World().SilentSiteNetworks(h.member.Name, reports), func(p netip.Prefix) bool { return p.Contains(addr) })
}

// hasQuorum reports whether h can read its store. The newest voter that has a majority leads, which is the worst case for old lists.
func (w *simWorld) hasQuorum(h *simHost) bool {
	s := h.store
	hears := func(h, leader *simHost) bool {
		return h.runsEtcd(s) && w.areLinked(h, leader) && isMemberFor(h, leader)
	}
	for _, leader := range slices.Backward(w.hosts) {
		votes := 0
		for addr := range s.voters {
			if hears(w.hostAt(addr), leader) {
				votes++
			}
		}
		if s.voters[leader.member.Addr] && leader.runsEtcd(s) && votes > len(s.voters)/2 {
			return hears(h, leader)
		}
	}
	return false
}

// findPrimary returns the host that accepts writes in s, after a failover if necessary, or nil.
func (w *simWorld) findPrimary(s *store) *simHost {
	for _, h := range append([]*simHost{s.primary}, w.hosts...) {
		if w.canLead(h, s) {
			s.primary = h
			return h
		}
	}
	return nil
}

func (w *simWorld) canLead(h *simHost, s *store) bool {
	for commit := range s.commits {
		if !h.commits[commit] {
			return false
		}
	}
	return h.store == s && h.member.Role == cluster.RoleData && h.member.Site == s.generation.Site && w.hasQuorum(h)
}

var errUnreachable = errors.New("no answer")

// deliver is the network. Requests and answers pass through their encoding.
func (w *simWorld) deliver(from *simHost, peer cluster.Member, path string, in, out any) error {
	to := w.hostAt(peer.Addr)
	if !w.areLinked(from, to) || !w.admitsToAPI(to, from) {
		return errUnreachable
	}
	transfer := func(value, into any) error {
		text, err := json.Marshal(value)
		return errors.Join(err, json.Unmarshal(text, into))
	}
	if request, ok := in.(membershipRequest); ok && path == pathMembership {
		if !w.hasQuorum(to) {
			return errUnreachable
		}
		f, removed := decideRemoved(to.store.members, to.store.former, from.member.Name, request.MemberID)
		if !removed {
			return nil
		}
		return transfer(membershipResponse{Removed: &f}, out)
	}
	var message exchangeMessage
	w.must(transfer(in, &message))
	namesake, err := node.FindMember(to.n.World().Members, from.member.Name)
	isListed := err == nil
	caller := sender{from.member.Name, from.member.Role == cluster.RoleData, isListed && from.member.JoinedAt.Before(namesake.JoinedAt)}
	if w.released && (!isListed || caller.isReplaced) {
		message = exchangeMessage{}
	}
	answer := to.answer(caller, message)
	if w.released {
		to.roster.Store(nil)
		answer.Roster = nil
	}
	return transfer(answer, out)
}

func (w *simWorld) boot(h *simHost) {
	state := config.State{ClusterName: "main", Node: h.member.Name, TokenID: h.member.Addr.String(), Removed: h.removed}
	h.Monitor = loadMonitor(w.t, config.Paths{Lib: h.dir}, config.File{Name: h.member.Name, Role: h.member.Role}, state)
	if h.member.Role == cluster.RoleData {
		h.n.EncryptionKey = &simKey
	}
	h.call = func(_ context.Context, peer cluster.Member, path string, in, out any) error {
		return w.deliver(h, peer, path, in, out)
	}
	h.n.SetWorld(node.World{Members: h.world.Members, Settings: h.world.Settings, Former: h.world.Former})
	w.must(h.n.LoadKnownState())
	for _, m := range h.n.OtherMembers() {
		h.exchangeWith(w.t.Context(), m)
	}
	if h.Fenced() == nil {
		w.must(h.marks.beginRun(h.n.Paths.Marks()))
	}
}

func (w *simWorld) powerOff(h *simHost) {
	h.removed, h.Monitor = h.Removal(), nil
}

// tick runs each periodic job of a daemon once.
func (w *simWorld) tick(h *simHost) {
	if h.Monitor == nil {
		return
	}
	for _, m := range h.exchangePeers(true, true) {
		h.exchangeWith(w.t.Context(), m)
	}
	if !h.CanServe() {
		return
	}
	w.reconcile(h)
	if g := h.Following(); g != nil {
		w.follow(h, *g)
	}
	w.checkOwnMembership(h)
}

func (w *simWorld) reconcile(h *simHost) {
	s := h.store
	if !w.hasQuorum(h) {
		if members := h.ReportedMembers(); members != nil {
			h.world.Members = members
			h.n.SetWorld(h.world)
		}
		return
	}
	s.revision++
	generation, err := json.Marshal(s.generation)
	w.must(err)
	h.world = node.World{Members: s.members, Former: s.former, Settings: cluster.Settings{Site: s.generation.Site},
		Generation: generation, Revision: s.revision, ViewFresh: true}
	h.n.SetWorld(h.world)
	w.must(h.Reconcile(h.world))
	if h.member.Site == s.generation.Site {
		s.voters[h.member.Addr] = true
	}
	if primary := w.findPrimary(s); primary != nil && h.member.Role == cluster.RoleData && w.areLinked(h, primary) {
		maps.Copy(h.aside, h.commits)
		h.commits = maps.Clone(s.commits)
	}
}

// follow asks the data nodes of g's site for a place in their store.
func (w *simWorld) follow(h *simHost, g Generation) {
	for _, m := range h.n.OtherMembers() {
		peer := w.hostAt(m.Addr)
		s := peer.store
		if m.Role == cluster.RoleData && m.Site == g.Site && w.areLinked(h, peer) && peer.runsEtcd(s) && s.generation.ID == g.ID &&
			slices.ContainsFunc(s.members, sameHostAs(h.member)) && w.findPrimary(s) != nil {
			w.must(h.JoinGeneration(g, m.PeerURL()))
			h.store = s
			w.counts["follow"]++
			return
		}
	}
}

func (h *simHost) etcdID() uint64 {
	return h.store.generation.Number<<8 | uint64(h.member.Addr.As4()[3])
}

// checkOwnMembership asks in every round. A daemon asks only after a rejection or without a quorum.
func (w *simWorld) checkOwnMembership(h *simHost) {
	if !w.released {
		h.checkMembership(w.t.Context(), h.etcdID())
		return
	}
	for _, m := range h.n.OtherMembers() {
		var answer membershipResponse
		if w.deliver(h, m, pathMembership, membershipRequest{MemberID: h.etcdID()}, &answer) == nil {
			if answer.Removed != nil {
				h.MarkRemoved(config.Removal{Why: answer.Removed.Why})
			}
			return
		}
	}
}

// copyFiles copies a host's state directory.
func (w *simWorld) copyFiles(from string) string {
	to, err := os.MkdirTemp(w.dir, "")
	w.must(err)
	w.must(os.CopyFS(to, os.DirFS(from)))
	return to
}

package etcd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	leaderInterval    = time.Second
	defragInterval    = time.Hour
	leaderPassTimeout = 20 * time.Second
	// minLeaderMoveInterval keeps Raft leadership from flapping.
	minLeaderMoveInterval = 10 * time.Second
)

// LeaderDuties are the tasks that exactly one node must do, on the node of the Raft leader. It promotes learners, removes
// members that never started, and keeps Raft leadership off the primary's host.
type LeaderDuties struct {
	local           *Local
	lastMove        time.Time
	lastReason      string
	unstartedSince  map[uint64]time.Time // by member ID
	evenVotersSince time.Time            // zero while the number of voters is odd
	nextDefrag      time.Time
}

// NewLeaderDuties returns the duties before their first pass.
func NewLeaderDuties(l *Local) *LeaderDuties {
	return &LeaderDuties{local: l, nextDefrag: time.Now().Add(defragInterval)}
}

// run makes one pass and reports its failure as a condition.
func (d *LeaderDuties) run(ctx context.Context) error {
	passCtx, cancel := context.WithTimeout(ctx, leaderPassTimeout)
	defer cancel()
	d.local.n.ProblemContext(ctx, api.CodeMembership, d.runPass(passCtx))
	return nil
}

func (d *LeaderDuties) runPass(ctx context.Context) error {
	srv := d.local.Server()
	store, err := d.local.n.Store()
	if srv == nil || err != nil {
		return nil
	}
	st, err := srv.Status(ctx)
	if err != nil {
		return nil // Run reports it
	}
	if d.local.n.Config.Role != cluster.RoleData { // data nodes get better and earlier signals from PostgreSQL and the gate
		leader := d.local.n.World().View.Leader
		d.local.n.Pacer.Observe(node.Sample{Leader: leader, Late: !st.HasLeader, Unreachable: d.local.n.Peers.UnreachableCount()})
	}
	d.local.deps.OnStatus(st)
	if !st.HasLeader {
		return nil
	}
	d.reclaimEtcdSpace(ctx, srv) // before any write
	if err := d.UpdateOwnMember(ctx, store); err != nil {
		return err
	}
	if !st.IsLeader {
		d.unstartedSince, d.evenVotersSince = nil, time.Time{}
		return nil
	}
	if err := d.reconcileMembership(ctx, srv, store, st); err != nil {
		return err
	}
	return d.PlaceLeader(ctx, srv, st)
}

// UpdateOwnMember marks this node as a full member once its etcd member participates, and keeps its recorded version current.
func (d *LeaderDuties) UpdateOwnMember(ctx context.Context, store *cluster.Store) error {
	for _, m := range d.local.n.World().Members {
		if m.Name != d.local.n.Config.Name || (m.State == cluster.StateMember && m.Version == api.Version && !m.Unproven) {
			continue
		}
		var old cluster.Member // as stored: the cached member list may be stale
		err := store.UpdateMember(ctx, m.Name, func(m *cluster.Member) error {
			old = *m
			m.State, m.Version = cluster.StateMember, api.Version
			m.Confirm(d.local.n.Config.Role)
			return nil
		})
		switch {
		case err != nil:
			return err
		case old.State != cluster.StateMember:
			d.local.n.Event(api.EventMembership, m.Name, api.ActorPgha, "%s has joined as a %s node, at %s", m.Name, m.Role, m.Addr)
		case old.Version == api.Version && !old.Unproven:
		case old.Version == api.Version:
			d.local.n.Event(api.EventSecrets, m.Name, api.ActorPgha,
				"%s has reconfirmed its role as a %s node: the proof of its role had been removed from the member list", m.Name, d.local.n.Config.Role)
		default:
			d.local.n.Event(api.EventUpgrade, m.Name, api.ActorPgha, "pgha on %s is now version %s (was %s)",
				m.Name, api.Version, old.Version)
		}
		return nil
	}
	return nil
}

func (d *LeaderDuties) reconcileMembership(ctx context.Context, srv *embedded.Server, store *cluster.Store, st embedded.Status) error {
	now := time.Now()
	joining := func(m cluster.Member) bool { return m.State == cluster.StateJoining }
	if slices.ContainsFunc(d.local.n.World().Members, joining) { // otherwise skip the quorum read
		if err := d.RemoveAbandonedJoins(ctx, srv, store, st, now); err != nil {
			return err
		}
	}
	o := embedded.MembershipObservation{
		Members: st.Members, Committed: st.Committed, Remote: map[string]bool{},
		Expected: map[string]bool{}, NotStartedFor: map[uint64]time.Duration{}, Witnesses: map[string]bool{},
	}
	w := d.local.n.World()
	for _, m := range w.Members {
		o.Expected[m.PeerURL()], o.Remote[m.PeerURL()] = true, w.Settings.IsRemote(m)
		if m.Role == cluster.RoleWitness && !w.Settings.IsRemote(m) {
			o.Witnesses[m.PeerURL()] = true
		}
	}
	o.Reachable, o.Applied = d.memberProgress(st)
	if d.unstartedSince == nil {
		d.unstartedSince = map[uint64]time.Time{}
	}
	voters := 0
	for _, m := range st.Members {
		if !m.Learner {
			voters++
		}
		if m.Started {
			delete(d.unstartedSince, m.ID)
			continue
		}
		if _, ok := d.unstartedSince[m.ID]; !ok {
			d.unstartedSince[m.ID] = now
		}
		o.NotStartedFor[m.ID] = now.Sub(d.unstartedSince[m.ID])
	}
	if voters%2 != 0 {
		d.evenVotersSince = time.Time{}
	} else if d.evenVotersSince.IsZero() {
		d.evenVotersSince = now
	}
	o.EvenFor = now.Sub(d.evenVotersSince)
	act, reason := embedded.DecideMembership(o)
	if reason != d.lastReason {
		d.lastReason = reason
		if reason != "" {
			d.local.n.Log.Info("membership", "decision", reason)
		}
	}
	for _, id := range act.Promote {
		if err := d.promoteLearner(ctx, srv, st, id); err != nil {
			return err
		}
	}
	if act.Remove != 0 {
		d.local.n.Log.Warn("removing an etcd member", "id", fmt.Sprintf("%x", act.Remove), "why", reason)
		return srv.Remove(ctx, act.Remove)
	}
	return nil
}

// memberProgress returns the members that answered recently and their applied indexes.
func (d *LeaderDuties) memberProgress(st embedded.Status) (reachable map[uint64]bool, applied map[uint64]uint64) {
	reachable, applied = map[uint64]bool{st.MemberID: true}, map[uint64]uint64{st.MemberID: st.Applied}
	for _, r := range d.local.n.Peers.RecentReports() {
		if r.Etcd.MemberID != 0 {
			reachable[r.Etcd.MemberID], applied[r.Etcd.MemberID] = true, r.Etcd.Applied
		}
	}
	return reachable, applied
}

// promoteLearner makes a learner a voter. It retries until ctx ends: between two promotions the number of voters is even, which
// is worse than before or after.
func (d *LeaderDuties) promoteLearner(ctx context.Context, srv *embedded.Server, st embedded.Status, id uint64) error {
	for {
		err := srv.Promote(ctx, id)
		if err == nil {
			d.local.n.Event(api.EventMembership, d.memberName(st, id), api.ActorPgha, "its etcd member is now a voter")
			d.local.n.Wake()
			return nil
		}
		if !poll.Sleep(ctx, 50*time.Millisecond) {
			return errors.Join(fmt.Errorf("promote learner %x", id), err)
		}
	}
}

// memberName returns the node name of an etcd member, or else its ID. etcd itself may not know the name yet.
func (d *LeaderDuties) memberName(st embedded.Status, id uint64) string {
	if m, ok := d.findNode(st, id); ok {
		return m.Name
	}
	return fmt.Sprintf("%x", id)
}

// findNode returns the member list entry of an etcd member.
func (d *LeaderDuties) findNode(st embedded.Status, id uint64) (cluster.Member, bool) {
	for _, e := range st.Members {
		for _, m := range d.local.n.World().Members {
			if e.ID == id && m.PeerURL() == e.PeerURL {
				return m, true
			}
		}
	}
	return cluster.Member{}, false
}

// RemoveAbandonedJoins frees the names of unfinished joins. They are recorded as former members, because the primary may already
// have replication slots for them.
func (d *LeaderDuties) RemoveAbandonedJoins(
	ctx context.Context, srv *embedded.Server, store *cluster.Store, st embedded.Status, now time.Time,
) error {
	if d.local.n.Clock().Suspect() { // a join that has just begun would seem abandoned
		return nil
	}
	abandoned, err := store.AbandonedJoins(ctx, now)
	if err != nil {
		return err
	}
	for _, m := range abandoned {
		f := cluster.FormerMember{Name: m.Name, Addr: m.Addr, Role: m.Role, RemovedAt: now,
			By: api.ActorPgha, Why: "its join was not finished"}
		started := false
		for _, e := range st.Members {
			if e.PeerURL != m.PeerURL() {
				continue
			}
			if started = e.Started; !started {
				if err := srv.Remove(ctx, e.ID); err != nil {
					return fmt.Errorf("remove abandoned member %s: %w", m.Name, err)
				}
				f.MemberID = e.ID
			}
		}
		if started {
			continue
		}
		switch err := store.RetireMember(ctx, m, f); {
		case errors.Is(err, cluster.ErrConflict): // the join has resumed
		case err != nil:
			return err
		default:
			d.local.n.Event(api.EventMembership, m.Name, api.ActorPgha, "its join was abandoned at %s; the name is free again",
				m.JoinedAt.Format(time.DateTime))
		}
	}
	return nil
}

// PlaceLeader moves Raft leadership to the witness, or at least off the primary's host, so that losing that host does not also
// cost an election.
func (d *LeaderDuties) PlaceLeader(ctx context.Context, srv *embedded.Server, st embedded.Status) error {
	damaged := d.local.DistrustReason() != ""
	w := d.local.n.World()
	if (!w.ViewFresh || w.View.Leader == "") && !damaged {
		return nil
	}
	o := embedded.PlacementObservation{
		Members: st.Members, LeaderID: st.LeaderID, Committed: st.Committed, PostgresLeader: w.View.Leader,
		SinceLastMove: time.Since(d.lastMove), MinInterval: minLeaderMoveInterval, Damaged: damaged,
	}
	o.Reachable, o.Applied = d.memberProgress(st)
	d.avoidEtcdLeader(&o, st, d.local.deps.NextInterrupted())
	target, reason := embedded.DecideLeaderPlacement(o)
	if target == 0 || !d.isFollowing(ctx, st, target) {
		return nil
	}
	return d.local.deps.Members.UnlessEvicting(func() error {
		d.lastMove = time.Now()
		d.local.n.Log.Info("transferring etcd leadership", "to", fmt.Sprintf("%x", target), "why", reason)
		return srv.MoveLeader(ctx, target)
	})
}

// isFollowing queries whether an etcd member currently follows a leader. During a transfer to a member that is still starting,
// Raft drops every proposal until the transfer is aborted a second later.
func (d *LeaderDuties) isFollowing(ctx context.Context, st embedded.Status, id uint64) bool {
	m, ok := d.findNode(st, id)
	if !ok {
		return false
	}
	etcd := d.local.n.Peers.FetchReports(ctx, []cluster.Member{m})[m.Name].Etcd
	return etcd.MemberID == id && etcd.HasLeader
}

// etcdCatchUpTimeout is how long a member may take to catch up after a start.
const etcdCatchUpTimeout = 10 * time.Second

// serveAlive serves api.PathAlive. Version 34696d4 transfers etcd leadership to a node on which this succeeds, so it must fail
// right after a start: see isFollowing.
func (l *Local) serveAlive(w http.ResponseWriter, _ *http.Request) {
	var err error
	if l.n.World().ViewReadAt.IsZero() && time.Since(l.deps.Started) < etcdCatchUpTimeout {
		err = errors.New("pgha has just started on this node")
	}
	api.Reply(w, api.AliveAnswer{At: time.Now()}, err)
}

// reclaimEtcdSpace keeps etcd writable. Members defragment at different times because they start at different times; within the
// 256 MiB quota it takes milliseconds.
func (d *LeaderDuties) reclaimEtcdSpace(ctx context.Context, srv *embedded.Server) {
	defrag := !time.Now().Before(d.nextDefrag)
	if defrag {
		d.nextDefrag = time.Now().Add(defragInterval)
	}
	cleared, err := srv.Relieve(ctx, defrag)
	for _, alarm := range cleared {
		d.local.n.ResolvedEvent(d.local.n.Config.Name, "etcd accepts writes again: the alarm %s is cleared", alarm)
	}
	d.local.n.ProblemContext(ctx, api.CodeEtcdSpace, err)
}

// avoidEtcdLeader keeps Raft leadership off the named node. An election during its pause would delay the write lease's renewal.
func (d *LeaderDuties) avoidEtcdLeader(o *embedded.PlacementObservation, st embedded.Status, name string) {
	for _, m := range st.Members {
		if d.memberName(st, m.ID) == name {
			o.Reachable[m.ID] = false
			o.Damaged = o.Damaged || m.ID == o.LeaderID // moves the leadership even off a witness
		}
	}
}

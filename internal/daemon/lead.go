package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	leadEvery   = time.Second
	tidyEvery   = time.Hour
	leadTimeout = 20 * time.Second
	// moveInterval keeps raft's leadership from going to and fro.
	moveInterval = 10 * time.Second
)

// leadLoop does what exactly one node has to do, on the node whose etcd member
// is raft's leader: it promotes learners, removes members that never came,
// and keeps raft's leadership off the primary's host.
func (n *Daemon) leadLoop(ctx context.Context) error {
	d := duties{n: n, nextTidy: time.Now().Add(tidyEvery)}
	for node.Each(ctx, leadEvery) {
		round, cancel := context.WithTimeout(ctx, leadTimeout)
		err := d.round(round)
		cancel()
		if ctx.Err() == nil {
			n.Problem(api.CodeMembership, err)
		}
	}
	return nil
}

// duties is what the leader's rounds remember.
type duties struct {
	n          *Daemon
	lastMove   time.Time
	lastReason string
	unstarted  map[uint64]time.Time // since when a member has been seen unstarted
	even       time.Time            // since when the number of voters has been seen even
	nextTidy   time.Time
	tell       chronicler
}

func (d *duties) round(ctx context.Context) error {
	d.n.Problem(api.CodeSourceAddress, foreignSource(cluster.Member{Role: d.n.Config.Role, Addr: d.n.Config.Address}, d.n.World().Members))
	srv := d.n.etcd.Load()
	store, err := d.n.Store()
	if srv == nil || err != nil {
		return nil
	}
	st, err := srv.Status(ctx)
	if err != nil {
		return nil // the etcd part reports it
	}
	if d.n.Config.Role != cluster.RoleData { // there PostgreSQL and the gate say more, and sooner
		d.n.Pace.See(node.Sight{Leader: d.n.World().View.Leader, Late: !st.HasLeader, Silent: d.n.Peers.Silent()})
	}
	d.tell.quorum(d.n, st, time.Now())
	d.tell.peers(d.n, d.n.World().Members, st.IsLeader, time.Now())
	if !st.HasLeader {
		return nil
	}
	d.relieve(ctx, srv) // before all that writes
	if err := d.settle(ctx, store); err != nil {
		return err
	}
	if !st.IsLeader {
		d.unstarted, d.even = nil, time.Time{}
		return nil
	}
	if err := d.membership(ctx, srv, store, st); err != nil {
		return err
	}
	return d.placement(ctx, srv, st)
}

// settle turns this node's own roster entry into a full member once its etcd
// member takes part, and keeps its version right.
func (d *duties) settle(ctx context.Context, store *cluster.Store) error {
	for _, m := range d.n.World().Members {
		if m.Name != d.n.Config.Name || (m.State == cluster.StateMember && m.Version == api.Version && !m.Unproven) {
			continue
		}
		var old cluster.Member // as stored: the cached roster may not show an earlier update yet
		err := store.UpdateMember(ctx, m.Name, func(m *cluster.Member) error {
			old = *m
			m.State, m.Version = cluster.StateMember, api.Version
			m.Confirm(d.n.Config.Role)
			return nil
		})
		switch {
		case err != nil:
			return err
		case old.State != cluster.StateMember:
			d.n.Event(api.EventMembership, m.Name, api.ActorPgha, "%s has joined as a %s node, at %s", m.Name, m.Role, m.Addr)
		case old.Version == api.Version && !old.Unproven:
		case old.Version == api.Version:
			d.n.Event(api.EventSecrets, m.Name, api.ActorPgha, "%s has vouched for itself as a %s node: somebody had taken the proof of it away", m.Name, d.n.Config.Role)
		default:
			d.n.Event(api.EventUpgrade, m.Name, api.ActorPgha, "pgha on %s is version %s now, it was %s", m.Name, api.Version, old.Version)
		}
		return nil
	}
	return nil
}

func (d *duties) membership(ctx context.Context, srv *embedded.Server, store *cluster.Store, st embedded.Status) error {
	now := time.Now()
	joining := func(m cluster.Member) bool { return m.State == cluster.StateJoining }
	if slices.ContainsFunc(d.n.World().Members, joining) { // else all members need not be asked for the newest roster
		if err := d.dropAbandoned(ctx, srv, store, st, now); err != nil {
			return err
		}
	}
	o := embedded.MembershipObservation{
		Members: st.Members, Committed: st.Committed,
		Expected: map[string]bool{}, NotStartedFor: map[uint64]time.Duration{}, Witnesses: map[string]bool{},
	}
	for _, m := range d.n.World().Members {
		o.Expected[m.PeerURL()] = true
		if m.Role == cluster.RoleWitness {
			o.Witnesses[m.PeerURL()] = true
		}
	}
	o.Reachable, o.Applied = d.progress(st)
	if d.unstarted == nil {
		d.unstarted = map[uint64]time.Time{}
	}
	voters := 0
	for _, m := range st.Members {
		if !m.Learner {
			voters++
		}
		if m.Started {
			delete(d.unstarted, m.ID)
			continue
		}
		if _, ok := d.unstarted[m.ID]; !ok {
			d.unstarted[m.ID] = now
		}
		o.NotStartedFor[m.ID] = now.Sub(d.unstarted[m.ID])
	}
	if voters%2 != 0 {
		d.even = time.Time{}
	} else if d.even.IsZero() {
		d.even = now
	}
	o.EvenFor = now.Sub(d.even)
	act, why := embedded.DecideMembership(o)
	if why != d.lastReason {
		d.lastReason = why
		if why != "" {
			d.n.Log.Info("membership", "decision", why)
		}
	}
	for _, id := range act.Promote {
		if err := d.promote(ctx, srv, st, id); err != nil {
			return err
		}
	}
	if act.Remove != 0 {
		d.n.Log.Warn("removing an etcd member", "id", fmt.Sprintf("%x", act.Remove), "why", why)
		return srv.Remove(ctx, act.Remove)
	}
	return nil
}

// progress says which members answered lately and how far they were.
func (d *duties) progress(st embedded.Status) (reachable map[uint64]bool, applied map[uint64]uint64) {
	reachable, applied = map[uint64]bool{st.MemberID: true}, map[uint64]uint64{st.MemberID: st.Applied}
	for _, r := range d.n.Peers.Lately() {
		if r.Etcd.MemberID != 0 {
			reachable[r.Etcd.MemberID], applied[r.Etcd.MemberID] = true, r.Etcd.Applied
		}
	}
	return reachable, applied
}

// promote makes a learner a voter. It insists: between two promotions the
// cluster has an even number of voters, which is worse than either end.
func (d *duties) promote(ctx context.Context, srv *embedded.Server, st embedded.Status, id uint64) error {
	for {
		err := srv.Promote(ctx, id)
		if err == nil {
			d.n.Event(api.EventMembership, d.memberOf(st, id), api.ActorPgha, "its etcd member votes now")
			d.n.Wake()
			return nil
		}
		if !node.Sleep(ctx, 50*time.Millisecond) {
			return errors.Join(fmt.Errorf("promote learner %x", id), err)
		}
	}
}

// memberOf is the node's name of an etcd member, or its id. etcd may not know the name yet.
func (d *duties) memberOf(st embedded.Status, id uint64) string {
	if m, ok := d.nodeOf(st, id); ok {
		return m.Name
	}
	return fmt.Sprintf("%x", id)
}

// nodeOf finds the roster's entry of an etcd member.
func (d *duties) nodeOf(st embedded.Status, id uint64) (cluster.Member, bool) {
	for _, e := range st.Members {
		for _, m := range d.n.World().Members {
			if e.ID == id && m.PeerURL() == e.PeerURL {
				return m, true
			}
		}
	}
	return cluster.Member{}, false
}

// dropAbandoned frees the names of joins that nobody finished. They are remembered, as the
// primary may keep a replication slot for them already.
func (d *duties) dropAbandoned(ctx context.Context, srv *embedded.Server, store *cluster.Store, st embedded.Status, now time.Time) error {
	abandoned, err := store.AbandonedJoins(ctx, now)
	if err != nil {
		return err
	}
	for _, m := range abandoned {
		f := cluster.FormerMember{Name: m.Name, Addr: m.Addr, Role: m.Role, RemovedAt: now, By: api.ActorPgha, Why: "its join was not finished"}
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
		switch err := store.TakeOut(ctx, m, f); {
		case errors.Is(err, cluster.ErrConflict): // it goes on
		case err != nil:
			return err
		default:
			d.n.Event(api.EventMembership, m.Name, api.ActorPgha, "its join was abandoned at %s; the name is free again", m.JoinedAt.Format(time.DateTime))
		}
	}
	return nil
}

// placement moves raft's leadership to the witness, or at least to where the
// loss of the primary's host does not cost an election on top.
func (d *duties) placement(ctx context.Context, srv *embedded.Server, st embedded.Status) error {
	damaged := d.n.differing() != ""
	w := d.n.World()
	if (!w.Viewed || w.View.Leader == "") && !damaged {
		return nil
	}
	o := embedded.PlacementObservation{
		Members: st.Members, LeaderID: st.LeaderID, Committed: st.Committed, PostgresLeader: w.View.Leader,
		SinceLastMove: time.Since(d.lastMove), MinInterval: moveInterval, Damaged: damaged,
	}
	o.Reachable, o.Applied = d.progress(st)
	target, why := embedded.DecideLeaderPlacement(o)
	if target == 0 || !d.followsNow(ctx, st, target) {
		return nil
	}
	return d.n.members.UnlessTakingOut(func() error {
		d.lastMove = time.Now()
		d.n.Log.Info("moving etcd's leadership", "to", fmt.Sprintf("%x", target), "why", why)
		return srv.MoveLeader(ctx, target)
	})
}

// followsNow asks a member whether its etcd member follows a leader at this moment. A
// transfer to one that is only about to start would have raft drop every proposal until
// it is given up, a second later.
func (d *duties) followsNow(ctx context.Context, st embedded.Status, id uint64) bool {
	m, ok := d.nodeOf(st, id)
	if !ok {
		return false
	}
	etcd := d.n.Peers.Ask(ctx, []cluster.Member{m})[m.Name].Etcd
	return etcd.MemberID == id && etcd.HasLeader
}

// settling is how long a member's etcd may take to catch up after a start.
const settling = 10 * time.Second

// aliveHandler answers api.PathAlive. Version 34696d4 gives etcd's leadership to whom it
// succeeds with, and one that has only just started must not get it: see followsNow.
func (n *Daemon) aliveHandler(w http.ResponseWriter, _ *http.Request) {
	var err error
	if n.World().ViewedAt.IsZero() && time.Since(n.started) < settling {
		err = errors.New("pgha has just started here")
	}
	api.Reply(w, api.AliveAnswer{At: time.Now()}, err)
}

// relieve keeps etcd writable. Members give free pages back at different times
// because they start at different times; it takes milliseconds at the sizes that a
// quota of 256 MiB allows.
func (d *duties) relieve(ctx context.Context, srv *embedded.Server) {
	tidy := !time.Now().Before(d.nextTidy)
	if tidy {
		d.nextTidy = time.Now().Add(tidyEvery)
	}
	ended, err := srv.Relieve(ctx, tidy)
	for _, alarm := range ended {
		d.n.Event(api.EventFault, d.n.Config.Name, api.ActorPgha, "etcd took no writes for the alarm %s; it does again", alarm)
	}
	d.n.PartProblem(ctx, api.CodeEtcdSpace, err)
}

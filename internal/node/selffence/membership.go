package selffence

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/systemd"
)

// A removed node learns of its removal from etcd, or from a peer if it was down. It then stops serving permanently and reports
// the removal until it is reset.

const (
	pathMembership          = "/v1/members/standing"
	membershipCheckInterval = 2 * time.Second
	// leaderlessTimeout is how long etcd may lack a leader before membership checks begin.
	leaderlessTimeout = 5 * time.Second
	// recheckDuration is how long checks continue after a peer's rejection. After a removal reported by etcd they continue forever.
	recheckDuration = 10 * time.Second
	forever         = 365 * 24 * time.Hour
	// whyUnlisted is the reason for a removal of which there is no record.
	whyUnlisted = "it is not on the member list"
	// stopStallLimit applies to the shutdown of PostgreSQL on a removed or fenced node.
	stopStallLimit = 3 * time.Minute
)

// membershipRequest asks whether the caller, identified by its certificate, is still a member.
type membershipRequest struct {
	// MemberID is the caller's etcd member ID, or 0 if unknown.
	MemberID uint64 `json:"member_id,string"`
}

// membershipResponse has a nil Removed for a current member.
type membershipResponse struct {
	Removed *cluster.FormerMember `json:"removed,omitempty"`
}

// decideRemoved reports whether a node was removed. The etcd member ID distinguishes it from a host that has since joined under
// the same name.
func decideRemoved(members []cluster.Member, former []cluster.FormerMember, name string, id uint64) (cluster.FormerMember, bool) {
	f, ok := cluster.FindFormerMember(former, name, id)
	switch {
	case id != 0 && ok:
		return f, true
	case node.HasMember(members, name):
		return cluster.FormerMember{}, false // a member, or indistinguishable from its successor
	case !ok:
		f, ok = cluster.FindFormerMember(former, name, 0)
	}
	if !ok { // the removal record was pruned
		f = cluster.FormerMember{Name: name, MemberID: id, Why: whyUnlisted}
	}
	return f, true
}

// handleMembership serves both current and former members.
func (m *Monitor) handleMembership(w http.ResponseWriter, r *http.Request) {
	var req membershipRequest
	id, err := m.n.Caller(r)
	if err == nil {
		err = api.Read(w, r, &req)
	}
	var resp membershipResponse
	if err == nil {
		resp.Removed, err = m.LookupRemoval(r.Context(), id.Node, req.MemberID)
	}
	// A caller that names no generation believes any answer, although it may have joined a later generation.
	unlisted := resp.Removed != nil && resp.Removed.Why == whyUnlisted
	mayBeLater := node.CallerGeneration(r).Number == 0 && cluster.HasSites(m.n.World().Members)
	if unlisted && (mayBeLater || m.Generation().Detached) { // a detached copy does not speak for the original
		err = cluster.Errorf(cluster.CodeUnavailable, "this node has no record of %s", id.Node)
	}
	api.Reply(w, resp, err)
}

// LookupRemoval returns a node's removal record, or nil for a member. id is the node's etcd member ID, if known. It uses a quorum
// read because the result can stop a node.
func (m *Monitor) LookupRemoval(ctx context.Context, name string, id uint64) (*cluster.FormerMember, error) {
	store, err := m.n.Store()
	if err != nil || m.Removal() != nil {
		return nil, m.n.NotReadyError()
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	members, _, err := store.Members(ctx)
	if err != nil {
		return nil, err
	}
	former, err := store.FormerMembers(ctx)
	if err != nil {
		return nil, err
	}
	if !m.hasJoinedNewest() { // the lists are from a replaced etcd
		return nil, m.n.NotReadyError()
	}
	if f, removed := decideRemoved(members, former, name, id); removed {
		return &f, nil
	}
	return nil, nil
}

// RecheckMembership triggers membership checks for a while, after a peer rejected this node as a non-member.
func (m *Monitor) RecheckMembership() { m.recheckFor(recheckDuration) }

func (m *Monitor) recheckFor(d time.Duration) {
	if until := time.Now().Add(d).UnixNano(); until > m.recheckUntil.Load() {
		m.recheckUntil.Store(until)
	}
}

// StopIfRemoved keeps a node out of service whose removal was recorded before this start.
func (m *Monitor) StopIfRemoved(ctx context.Context) error {
	if r := m.Removal(); r != nil {
		m.stopAfterRemoval(ctx, *r)
	}
	return nil
}

// MembershipJob asks the peers whether this node is still a member whenever that is in doubt.
func (m *Monitor) MembershipJob() schedule.Job {
	leaderSeenAt := time.Now()
	var id uint64
	return schedule.Job{
		Name:      "check own membership",
		While:     func() bool { return m.Removal() == nil },
		Every:     membershipCheckInterval,
		WaitFirst: true,
		Run: func(ctx context.Context) error {
			if st, err := m.n.EtcdStatus(ctx); err == nil {
				id = st.MemberID
				if st.HasLeader && !st.Learner {
					leaderSeenAt = time.Now()
				}
			}
			if time.Since(leaderSeenAt) >= leaderlessTimeout || time.Now().UnixNano() <= m.recheckUntil.Load() {
				m.checkMembership(ctx, id)
			}
			return nil
		},
	}
}

// checkMembership takes this node out of service if a peer reports its removal.
func (m *Monitor) checkMembership(ctx context.Context, id uint64) {
	f := m.queryMembership(ctx, id)
	if f == nil {
		return
	}
	if !m.hasJoinedNewest() {
		f.Why += m.lossNote(m.Generation())
	}
	m.MarkRemoved(config.Removal{At: f.RemovedAt, By: f.By, Why: f.Why})
}

// queryMembership asks the peers in turn, except those of an earlier generation. It returns nil if this node is a member or no peer
// could answer.
func (m *Monitor) queryMembership(ctx context.Context, id uint64) *cluster.FormerMember {
	for _, member := range m.n.OtherMembers() {
		g, responded := m.exchangeWith(ctx, member)
		isBelieved := func() bool { return cluster.DecideStanding(m.Newest().Ref(), g.Ref(), true).IsBelieved() }
		if !responded || !isBelieved() {
			continue
		}
		var resp membershipResponse
		callCtx, cancel := context.WithTimeout(ctx, 2*node.PeerTimeout)
		err := m.call(callCtx, member, pathMembership, membershipRequest{MemberID: id}, &resp)
		cancel()
		if err == nil && isBelieved() { // this node may have started a generation meanwhile
			return resp.Removed
		}
	}
	return nil
}

// MarkRemoved durably records this node's removal and returns once its services have stopped.
func (m *Monitor) MarkRemoved(r config.Removal) {
	if !m.removal.CompareAndSwap(nil, &r) {
		return
	}
	if err := m.n.UpdateState(func(s *config.State) { s.Removed = &r }); err != nil {
		m.n.Problem(api.CodeRemovedFile, err) // peers report the removal again after a restart
	}
	m.n.Event(api.EventMembership, m.n.Config.Name, cmp.Or(r.By, api.ActorPgha), "%s", r.Text(m.n.State.ClusterName))
	m.stopAfterRemoval(context.Background(), r)
}

// stopAfterRemoval stops a former member's services: its PostgreSQL may be on a wrong timeline, and its HAProxy configuration is stale.
func (m *Monitor) stopAfterRemoval(ctx context.Context, r config.Removal) {
	m.blockStarts()
	text := r.Text(m.n.State.ClusterName)
	m.n.Log.Error("this node is no longer a member", "cluster", m.n.State.ClusterName, "removed_by", r.By,
		"removed_at", r.At, "why", r.Why, "to_do", config.RemovalRemedy)
	m.n.SetEtcdState(text)
	m.n.Problem(api.CodeRemoved, errors.New(text))
	if err := systemd.NotifyStatus(text + ": " + config.RemovalRemedy); err != nil {
		m.n.Log.Warn("cannot notify systemd", "err", err)
	}
	m.deps.StopEtcd()
	m.stopProcesses(ctx, api.CodeRemovedStop)
}

// OnEtcdRemoved stops the managed processes when etcd reports this member's removal. Peers are queried only for the details.
func (m *Monitor) OnEtcdRemoved(ctx context.Context) {
	m.deps.Holds.BlockStarts()
	m.recheckFor(forever)
	m.stopProcesses(ctx, api.CodeRemovedStop)
}

func (m *Monitor) removedStatus(r config.Removal) api.Status {
	return m.outOfServiceStatus(api.CodeRemoved, r.Text(m.n.State.ClusterName))
}

// stopProcesses stops the managed processes and records a failure, including a timeout, under code.
func (m *Monitor) stopProcesses(ctx context.Context, code api.Code) {
	stopCtx, cancel := stall.WithLimit(ctx, stopStallLimit)
	defer cancel()
	m.n.ProblemContext(ctx, code, m.deps.Programs.Stop(stopCtx))
}

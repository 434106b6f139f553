package selffence

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"pgha/api"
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
	// stopTimeout bounds the shutdown of PostgreSQL on a removed or fenced node.
	stopTimeout = 3 * time.Minute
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
func (n *Monitor) handleMembership(w http.ResponseWriter, r *http.Request) {
	var req membershipRequest
	id, err := n.Caller(r)
	if err == nil {
		err = api.Read(w, r, &req)
	}
	var resp membershipResponse
	if err == nil {
		resp.Removed, err = n.LookupRemoval(r.Context(), id.Node, req.MemberID)
	}
	// A caller that names no generation believes any answer, although it may have joined a later generation.
	unlisted := resp.Removed != nil && resp.Removed.Why == whyUnlisted
	if unlisted && node.CallerGeneration(r).Number == 0 && cluster.HasSites(n.World().Members) {
		err = cluster.Errorf(cluster.CodeUnavailable, "this node has no record of %s", id.Node)
	}
	api.Reply(w, resp, err)
}

// LookupRemoval returns a node's removal record, or nil for a member. id is the node's etcd member ID, if known. It uses a quorum
// read because the result can stop a node.
func (n *Monitor) LookupRemoval(ctx context.Context, name string, id uint64) (*cluster.FormerMember, error) {
	store, err := n.Store()
	if err != nil || n.Removal() != nil {
		return nil, n.NotReadyError()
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
	if !n.hasJoinedNewest() { // the lists are from a replaced etcd
		return nil, n.NotReadyError()
	}
	if f, removed := decideRemoved(members, former, name, id); removed {
		return &f, nil
	}
	return nil, nil
}

// RecheckMembership triggers membership checks for a while, after a peer rejected this node as a non-member.
func (n *Monitor) RecheckMembership() { n.recheckFor(recheckDuration) }

func (n *Monitor) recheckFor(d time.Duration) {
	if until := time.Now().Add(d).UnixNano(); until > n.recheckUntil.Load() {
		n.recheckUntil.Store(until)
	}
}

// WatchMembership asks the peers whether this node is still a member whenever that is in doubt.
func (n *Monitor) WatchMembership(ctx context.Context) error {
	if r := n.Removal(); r != nil { // recorded before this start
		n.stopAfterRemoval(ctx, *r)
		return nil
	}
	t := time.NewTicker(membershipCheckInterval)
	defer t.Stop()
	var leaderSeenAt time.Time
	var id uint64
	for leaderSeenAt = time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		if n.Removal() != nil {
			return nil
		}
		if st, err := n.EtcdStatus(ctx); err == nil {
			id = st.MemberID
			if st.HasLeader && !st.Learner {
				leaderSeenAt = time.Now()
			}
		}
		if time.Since(leaderSeenAt) < leaderlessTimeout && time.Now().UnixNano() > n.recheckUntil.Load() {
			continue
		}
		if n.checkMembership(ctx, id) {
			return nil
		}
	}
}

// checkMembership takes this node out of service if a peer reports its removal, and returns whether it did.
func (n *Monitor) checkMembership(ctx context.Context, id uint64) bool {
	f := n.queryMembership(ctx, id)
	if f == nil {
		return false
	}
	if !n.hasJoinedNewest() {
		f.Why += n.lossNote(n.Generation())
	}
	n.MarkRemoved(config.Removal{At: f.RemovedAt, By: f.By, Why: f.Why})
	return true
}

// queryMembership asks the peers in turn, except those of an earlier generation. It returns nil if this node is a member or no peer
// could answer.
func (n *Monitor) queryMembership(ctx context.Context, id uint64) *cluster.FormerMember {
	for _, m := range n.OtherMembers() {
		g, responded := n.exchangeWith(ctx, m)
		isBelieved := func() bool { return cluster.DecideStanding(n.Newest().Ref(), g.Ref(), true).IsBelieved() }
		if !responded || !isBelieved() {
			continue
		}
		var resp membershipResponse
		callCtx, cancel := context.WithTimeout(ctx, 2*node.PeerTimeout)
		err := n.call(callCtx, m, pathMembership, membershipRequest{MemberID: id}, &resp)
		cancel()
		if err == nil && isBelieved() { // this node may have started a generation meanwhile
			return resp.Removed
		}
	}
	return nil
}

// MarkRemoved durably records this node's removal and returns once its services have stopped.
func (n *Monitor) MarkRemoved(r config.Removal) {
	if !n.removal.CompareAndSwap(nil, &r) {
		return
	}
	if err := n.UpdateState(func(s *config.State) { s.Removed = &r }); err != nil {
		n.Problem(api.CodeRemovedFile, err) // peers report the removal again after a restart
	}
	n.Event(api.EventMembership, n.Config.Name, cmp.Or(r.By, api.ActorPgha), "%s", r.Text(n.State.ClusterName))
	n.stopAfterRemoval(context.Background(), r)
}

// stopAfterRemoval stops a former member's services: its PostgreSQL may be on a wrong timeline, and its HAProxy configuration is stale.
func (n *Monitor) stopAfterRemoval(ctx context.Context, r config.Removal) {
	n.host.Holds.BlockStarts()
	text := r.Text(n.State.ClusterName)
	n.Log.Error("this node is no longer a member", "cluster", n.State.ClusterName, "removed_by", r.By,
		"removed_at", r.At, "why", r.Why, "to_do", config.RemovalRemedy)
	n.SetEtcdState(text)
	n.Problem(api.CodeRemoved, errors.New(text))
	if err := systemd.NotifyStatus(text + ": " + config.RemovalRemedy); err != nil {
		n.Log.Warn("cannot notify systemd", "err", err)
	}
	n.host.StopEtcd()
	n.stopProcesses(ctx, api.CodeRemovedStop)
}

// OnEtcdRemoved stops the managed processes when etcd reports this member's removal. Peers are queried only for the details.
func (n *Monitor) OnEtcdRemoved(ctx context.Context) {
	n.host.Holds.BlockStarts()
	n.recheckFor(forever)
	n.stopProcesses(ctx, api.CodeRemovedStop)
}

func (n *Monitor) removedStatus(r config.Removal) api.Status {
	return n.outOfServiceStatus(api.CodeRemoved, r.Text(n.State.ClusterName), config.RemovalRemedy)
}

// stopProcesses stops the managed processes and records a failure, including a timeout, under code.
func (n *Monitor) stopProcesses(ctx context.Context, code api.Code) {
	stopCtx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	n.ProblemContext(ctx, code, n.host.Programs.Stop(stopCtx))
}

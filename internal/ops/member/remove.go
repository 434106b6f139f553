package member

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

// pathRetire is the endpoint at which a peer asks this node to leave.
const pathRetire = "/v1/members/retire"

// retireStallLimit applies to the wait for another node to leave.
const retireStallLimit = leaveStallLimit + 2*time.Minute

// runLeave removes this node from the cluster. The requester resets the host.
func (m *Manager) runLeave(ctx context.Context, _ *node.Node, o *ops.Run, req api.LeaveRequest) (api.LeaveResult, error) {
	if !req.Last && len(m.n.World().Members) <= 1 {
		return api.LeaveResult{}, m.lastNodeError()
	}
	err := m.leave(ctx, o, leaveOptions{actor: o.Actor(), reason: "it has left", allowEven: req.AllowEven})
	return api.LeaveResult{Node: m.n.Config.Name}, err
}

func (m *Manager) lastNodeError() error {
	return cluster.Errorf(cluster.CodeConflict, "%s is the last node and cannot leave: pgha reset deletes the cluster",
		m.n.Config.Name)
}

// RetireRequest asks another node to leave its cluster.
type RetireRequest struct {
	AllowEven bool   `json:"allow_even,omitempty"`
	By        string `json:"by"`
}

// serveRetire leaves the cluster at the request of a data node.
func (m *Manager) serveRetire(w http.ResponseWriter, r *http.Request) {
	var req RetireRequest
	err := api.Read(w, r, &req)
	if err == nil {
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // leaving outlasts the read timeout
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), leaveStallLimit)
		defer cancel()
		err = m.leave(ctx, ops.NewLogReporter(m.n.Log, "leaving"),
			leaveOptions{actor: api.Clip(req.By), reason: "it was removed", allowEven: req.AllowEven})
	}
	api.Reply(w, struct{}{}, err)
}

// remove removes another node, reachable or not.
func (m *Manager) remove(
	ctx context.Context, _ *node.Node, o *ops.Run, req api.MemberRemoveRequest,
) (r api.MemberRemoveResult, err error) {
	obs, member, err := m.observeRemove(ctx, req.Name)
	if err != nil {
		return r, err
	}
	obs.allowEven = req.AllowEven
	if err := decideRemove(obs); err != nil {
		return r, err
	}
	r = api.MemberRemoveResult{Name: req.Name, Role: member.Role}
	d := Eviction{Name: req.Name, EtcdID: obs.etcdID, Actor: o.Actor(), Reason: "it was removed"}
	o.IfAborted("%s may be a member still: see pgha member list, and repeat the same command", req.Name)
	switch {
	case obs.orphan:
		o.Report("removing the leftover entries of %s", req.Name)
	case obs.joining:
		o.Report("cancelling the join of %s that started at %s", req.Name, member.JoinedAt.Local().Format(time.DateTime))
		d.Reason = "its join was cancelled"
	case obs.unreachable:
		o.Report("%s does not answer: removing it; it is notified when it comes back", req.Name)
	case obs.etcdID == 0: // it cannot leave by itself
		o.Report("%s no longer has an etcd member: removing it; it is notified within seconds", req.Name)
	default:
		r.Told, err = m.retire(ctx, o, member, obs, req.AllowEven)
	}
	if err == nil && !r.Told {
		err = m.Evict(ctx, d)
	}
	if err == nil {
		o.Report("%s is no longer a member", req.Name)
	}
	return r, err
}

// retire asks a reachable node to leave. notified is false if the node became unreachable while still a member.
func (m *Manager) retire(
	ctx context.Context, o *ops.Run, member cluster.Member, obs removeObservation, allowEven bool,
) (notified bool, err error) {
	if obs.leader {
		o.Report("%s is the primary: switching over first", member.Name)
		if err := switchover.Run(ctx, m.n, o, ""); err != nil {
			return false, err
		}
	}
	if member.Role == cluster.RoleData {
		o.Report("asking %s to stop PostgreSQL and leave", member.Name)
	} else {
		o.Report("asking %s to leave", member.Name)
	}
	ctx, cancel := m.n.WhileWorking(ctx, retireStallLimit, member.Name)
	defer cancel()
	err = m.n.Peers.Call(ctx, http.MethodPost, member.APIAddr(), pathRetire, RetireRequest{AllowEven: allowEven, By: o.Actor()}, nil)
	var refusal *cluster.Error
	switch {
	case err == nil:
		return true, nil
	case errors.As(err, &refusal):
		return false, fmt.Errorf("%s: %w", member.Name, refusal)
	}
	// The response may have been lost when the firewall blocked the node.
	store, err2 := m.n.Store()
	if err2 != nil {
		return false, err2
	}
	members, _, err2 := store.Members(ctx)
	if err2 != nil {
		return false, errors.Join(err, err2)
	}
	if !node.HasMember(members, member.Name) {
		return true, nil
	}
	if _, err2 := m.n.FetchReport(ctx, member); err2 == nil {
		return false, fmt.Errorf("ask %s to leave: %w", member.Name, err)
	}
	o.Report("%s does not answer any more: removing it; it is notified when it comes back", member.Name)
	return false, nil
}

// observeRemove returns the input to decideRemove and the node's member list entry, which is zero if there is none.
func (m *Manager) observeRemove(ctx context.Context, name string) (removeObservation, cluster.Member, error) {
	etcd := m.deps.Etcd()
	store, err := m.n.Store()
	if etcd == nil || err != nil {
		return removeObservation{}, cluster.Member{}, m.n.NotReadyError()
	}
	members, _, err := store.Members(ctx)
	if err != nil {
		return removeObservation{}, cluster.Member{}, err
	}
	st, err := etcd.Status(ctx)
	if err != nil {
		return removeObservation{}, cluster.Member{}, err
	}
	e, obs := m.observeEviction(name, members, st)
	o := removeObservation{leaveObservation: observeLeave(m.n.World(), m.n.Status(ctx), name), name: name,
		self: name == m.n.Config.Name, known: node.MemberNames(members), etcdID: e.ID}
	if i := slices.IndexFunc(members, func(member cluster.Member) bool { return member.Name == name }); i >= 0 {
		member := members[i]
		o.joining = member.State == cluster.StateJoining && !e.Started
		return o, member, nil
	}
	_, inPatroni := m.n.World().View.Member(name)
	o.orphan = e.ID != 0 || inPatroni
	// An orphan has no node, so only etcd's quorum matters.
	o.members = len(members) + 1
	o.voter, o.unreachable = obs.voter, obs.unreachable
	o.voters, o.reachableVoters = obs.voters, obs.reachableVoters
	o.leader, o.data = false, false
	return o, cluster.Member{}, nil
}

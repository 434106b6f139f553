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

// pathRetire is where another member has this node leave.
const pathRetire = "/v1/members/retire"

// retireTimeout bounds the leaving of another node, as it is waited for.
const retireTimeout = leaveTimeout + 2*time.Minute

// leaveAsAsked takes this node out; its host is reset by who asked.
func (ms *Members) leaveAsAsked(ctx context.Context, _ *node.Node, o *ops.Run, req api.LeaveRequest) (api.LeaveResult, error) {
	if !req.Last && len(ms.n.World().Members) <= 1 {
		return api.LeaveResult{}, ms.lastNode()
	}
	err := ms.leave(ctx, o, leaveRequest{by: o.Actor(), why: "it has left", allowEven: req.AllowEven})
	return api.LeaveResult{Node: ms.n.Config.Name}, err
}

func (ms *Members) lastNode() error {
	return cluster.Errorf(cluster.CodeConflict, "%s is the last node, there is no cluster that it could leave: pgha reset ends it", ms.n.Config.Name)
}

// RetireRequest has another node leave its cluster.
type RetireRequest struct {
	AllowEven bool   `json:"allow_even,omitempty"`
	By        string `json:"by"`
}

// serveRetire serves a data node that removes this one.
func (ms *Members) serveRetire(w http.ResponseWriter, r *http.Request) {
	var req RetireRequest
	err := api.Read(w, r, &req)
	if err == nil {
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // it takes longer than a request may to arrive
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), leaveTimeout)
		defer cancel()
		err = ms.leave(ctx, ops.NewLogReporter(ms.n.Log, "leaving"), leaveRequest{by: api.Clip(req.By), why: "it was removed", allowEven: req.AllowEven})
	}
	api.Reply(w, struct{}{}, err)
}

// remove takes another node out, dead or alive.
func (ms *Members) remove(ctx context.Context, _ *node.Node, o *ops.Run, req api.MemberRemoveRequest) (r api.MemberRemoveResult, err error) {
	seen, m, err := ms.observeRemove(ctx, req.Name)
	if err != nil {
		return r, err
	}
	seen.allowEven = req.AllowEven
	if err := decideRemove(seen); err != nil {
		return r, err
	}
	r = api.MemberRemoveResult{Name: req.Name, Role: m.Role}
	d := Departure{Name: req.Name, Member: seen.etcd, By: o.Actor(), Why: "it was removed"}
	o.IfAborted("%s may be a member still: see pgha member list, and repeat the same command", req.Name)
	switch {
	case seen.ghost:
		o.Report("taking out what is left of %s", req.Name)
	case seen.joining:
		o.Report("dropping the join of %s that was begun at %s", req.Name, m.JoinedAt.Local().Format(time.DateTime))
		d.Why = "its join was dropped"
	case seen.silent:
		o.Report("%s does not answer: taking it out; it will be told when it comes back", req.Name)
	case seen.etcd == 0: // it cannot leave by itself
		o.Report("%s has no etcd member any more: taking it out; it hears of it within seconds", req.Name)
	default:
		if r.Told, err = ms.retire(ctx, o, m, seen, req.AllowEven); err != nil || r.Told {
			return r, err
		}
	}
	return r, ms.TakeOut(ctx, d)
}

// retire has a node that answers leave by itself. told is false when it does not
// answer any more and is a member still.
func (ms *Members) retire(ctx context.Context, o *ops.Run, m cluster.Member, seen removeObservation, allowEven bool) (told bool, err error) {
	if seen.leader {
		o.Report("%s is the primary: switching over first", m.Name)
		if err := switchover.HandOver(ctx, ms.n, o.Report, ""); err != nil {
			return false, err
		}
	}
	o.Report("having %s stop its PostgreSQL and leave", m.Name)
	ctx, cancel := context.WithTimeout(ctx, retireTimeout)
	defer cancel()
	err = ms.n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), pathRetire, RetireRequest{AllowEven: allowEven, By: o.Actor()}, nil)
	var refusal *cluster.Error
	switch {
	case err == nil:
		return true, nil
	case errors.As(err, &refusal):
		return false, fmt.Errorf("%s: %w", m.Name, refusal)
	}
	// The answer may have been lost with the firewall that shut to it.
	store, err2 := ms.n.Store()
	if err2 != nil {
		return false, err2
	}
	roster, _, err2 := store.Members(ctx)
	if err2 != nil {
		return false, errors.Join(err, err2)
	}
	if !node.HasMember(roster, m.Name) {
		return true, nil
	}
	if _, err2 := ms.n.FetchReport(ctx, m); err2 == nil {
		return false, fmt.Errorf("have %s leave: %w", m.Name, err)
	}
	o.Report("%s does not answer any more: taking it out; it will be told when it comes back", m.Name)
	return false, nil
}

// observeRemove looks at a node that is to be taken out; the entry is its own in
// the roster, the zero value for one that has none.
func (ms *Members) observeRemove(ctx context.Context, name string) (removeObservation, cluster.Member, error) {
	etcd := ms.host.Etcd()
	store, err := ms.n.Store()
	if etcd == nil || err != nil {
		return removeObservation{}, cluster.Member{}, ms.n.NotReadyError()
	}
	roster, _, err := store.Members(ctx)
	if err != nil {
		return removeObservation{}, cluster.Member{}, err
	}
	st, err := etcd.Status(ctx)
	if err != nil {
		return removeObservation{}, cluster.Member{}, err
	}
	e, seen := ms.observeTakeOut(name, roster, st)
	o := removeObservation{leaveObservation: observeLeave(ms.n.World(), ms.n.Status(ctx), name), name: name, self: name == ms.n.Config.Name, known: node.MemberNames(roster), etcd: e.ID}
	if i := slices.IndexFunc(roster, func(m cluster.Member) bool { return m.Name == name }); i >= 0 {
		m := roster[i]
		o.joining = m.State == cluster.StateJoining && !e.Started
		return o, m, nil
	}
	_, key := ms.n.World().View.Member(name)
	o.ghost = e.ID != 0 || key
	// No node stands behind it: what counts is etcd alone.
	o.members, o.voter, o.silent, o.voters, o.answering = len(roster)+1, seen.voter, seen.silent, seen.voters, seen.answering
	o.leader, o.data = false, false
	return o, cluster.Member{}, nil
}

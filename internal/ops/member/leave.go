package member

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

const (
	// leaveTimeout bounds the whole of a node's leaving.
	leaveTimeout = 2 * time.Minute
	// takeOutTimeout bounds what a remaining member does for one that leaves;
	// askOutTimeout leaves its answer the time to arrive.
	takeOutTimeout = 15 * time.Second
	askOutTimeout  = takeOutTimeout + 5*time.Second
)

// PathLeave is where a node asks a peer to take it out of the cluster.
const PathLeave = "/v1/members/leave"

// Leaving asks a remaining member to take the caller out. Who that is its
// certificate says.
type Leaving struct {
	// MemberID is the caller's etcd member. A question that is answered late must
	// not take out a node that has joined anew under the old name.
	MemberID uint64 `json:"member_id,string"`
	By       string `json:"by"`  // who wanted it, as root@n1
	Why      string `json:"why"` // in words
}

// serveLeave serves a node that leaves. It need not be on the roster any
// more: one that did not hear the answer asks again.
func (ms *Members) serveLeave(w http.ResponseWriter, r *http.Request) {
	var req Leaving
	id, err := ms.n.Caller(r)
	if err == nil {
		err = ms.n.CheckNotReplaced(r, id.Node)
	}
	if err == nil {
		err = api.ReadStrictly(w, r, &req)
	}
	if err == nil && req.MemberID == 0 {
		err = cluster.Errorf(cluster.CodeBadRequest, "a node that leaves must name its etcd member")
	}
	if err == nil {
		// A caller that hangs up must not stay half a member.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), takeOutTimeout)
		defer cancel()
		err = ms.TakeOut(ctx, Departure{Name: id.Node, Member: req.MemberID, By: api.Clip(req.By), Why: api.Clip(req.Why)})
	}
	api.Reply(w, struct{}{}, err)
}

// leaveRequest says how a node leaves.
type leaveRequest struct {
	by, why   string // who wants it, as root@n1, and what is done, in words
	allowEven bool   // even if an even number of voters remains
}

// leave takes this node out of the cluster: PostgreSQL's leadership goes to
// another node first, then a remaining member takes the node out. The last node
// of a cluster has nobody to tell: nothing is done.
func (ms *Members) leave(ctx context.Context, tell ops.Steps, r leaveRequest) error {
	etcd := ms.host.Etcd()
	if etcd == nil {
		return ms.n.NotReadyError()
	}
	st, err := etcd.Status(ctx)
	if err != nil {
		return err
	}
	s := ms.settled(ctx)
	o := observeLeave(ms.n.World(), s, ms.n.Config.Name)
	o.allowEven = r.allowEven
	if ok, why := decideLeave(o); !ok {
		return cluster.Errorf(cluster.CodeConflict, "this node cannot leave: %s", why)
	}
	if o.members <= 1 {
		return nil
	}
	if o.leader {
		if err := switchover.HandOver(ctx, ms.n, tell.Report, ""); err != nil {
			return err
		}
	}
	// With what follows this node's etcd ends, and the operation's lock with it:
	// that must not cut the rest short.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	return ms.depart(ctx, tell, r, whomToAsk(ms.n.Config.Name, ms.n.World().Members, s.Members), st.MemberID, etcd)
}

// settled is the status once it names the primary that there is. After a hand-over this node may
// not have heard of it yet.
func (ms *Members) settled(ctx context.Context) api.Status {
	l, err := ms.n.StableLeadership(ctx)
	for began := time.Now(); ; ms.n.Wake() {
		s := ms.n.Status(ctx)
		if err != nil || s.Leader != "" || l.Serving() == "" || time.Since(began) > ops.QuorumTimeout || !node.Sleep(ctx, 100*time.Millisecond) {
			return s
		}
	}
}

// depart is the part of leave that changes something.
func (ms *Members) depart(ctx context.Context, tell ops.Steps, r leaveRequest, whom []cluster.Member, id uint64, etcd Etcd) (err error) {
	ms.n.Log.Warn("leaving the cluster", "by", r.by, "why", r.why)
	// If this fails half way, the reconciler starts Patroni again.
	ms.host.Leave()
	defer func() {
		if err != nil {
			ms.host.Stay()
		}
	}()
	if ms.n.Config.Role == cluster.RoleData {
		tell.IfAborted("%s is still a member, and its PostgreSQL is started again", ms.n.Config.Name)
		tell.Report("stopping PostgreSQL on %s", ms.n.Config.Name)
		if err := ms.host.StopPostgres(ctx); err != nil {
			return err
		}
	}
	tell.Report("having %s taken out of the cluster", ms.n.Config.Name)
	if err := ms.askOut(ctx, whom, Leaving{MemberID: id, By: r.by, Why: r.why}, etcd.Removed); err != nil {
		return err
	}
	ms.host.Remove(config.Removal{At: time.Now().UTC().Truncate(time.Second), By: r.by, Why: r.why})
	return nil
}

// whomToAsk lists the remaining members, those first that can take a node out
// best: that answer, that lead etcd, that vote.
func whomToAsk(self string, roster []cluster.Member, seen []api.MemberStatus) []cluster.Member {
	rank := map[string]int{}
	for _, m := range seen {
		for i, good := range []bool{m.Voter(), m.EtcdLeader, m.Reachable} {
			if good {
				rank[m.Name] += 1 << i
			}
		}
	}
	out := slices.DeleteFunc(slices.Clone(roster), func(m cluster.Member) bool { return m.Name == self })
	slices.SortStableFunc(out, func(a, b cluster.Member) int { return cmp.Compare(rank[b.Name], rank[a.Name]) })
	return out
}

// askOut has a remaining member take this node out. A node must not do that
// itself: with its entry in the roster the others shut their firewalls to it,
// and it never hears what became of its etcd member. removed tells whether this
// node's etcd has heard that its member is out. Then a pass in which nobody
// answers at all means that the roster's entry is gone too, and an answer lost.
func (ms *Members) askOut(ctx context.Context, whom []cluster.Member, req Leaving, removed func() bool) error {
	for {
		answered, reasons := false, []string{}
		for _, m := range whom {
			try, cancel := context.WithTimeout(ctx, askOutTimeout)
			err := ms.n.Peers.Call(try, http.MethodPost, m.APIAddr(), PathLeave, req, nil)
			cancel()
			if err == nil {
				ms.n.Log.Warn("this node is no member any more", "asked", m.Name)
				return nil
			}
			var refusal *cluster.Error
			answered = answered || errors.As(err, &refusal)
			reasons = append(reasons, m.Name+": "+err.Error())
			ms.n.Log.Warn("a member has not taken this node out", "asked", m.Name, "err", err)
		}
		if removed() && (!answered || ctx.Err() != nil) {
			ms.n.Log.Warn("this node's etcd member was removed, and no answer came")
			return nil
		}
		if !node.Sleep(ctx, time.Second) {
			return &cluster.Error{Code: cluster.CodeUnavailable, Message: "no other member has taken this node out: " + strings.Join(reasons, "; ")}
		}
	}
}

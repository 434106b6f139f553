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

// What becomes of a node that is no member any more: it hears so, from etcd while
// it runs or from a peer when it comes back, stops for good what it served, and
// says so until it is reset.

const (
	// pathStanding is where a node asks whether it is still a member.
	pathStanding = "/v1/members/standing"
	// standingEvery is how often a node in doubt asks.
	standingEvery = 2 * time.Second
	// leaderless is for how long etcd must have had no leader for a doubt.
	leaderless = 5 * time.Second
	// doubtFor is how long a doubt lasts that a refusal has raised; etcd's word
	// lasts for ever.
	doubtFor = 10 * time.Second
	forEver  = 365 * 24 * time.Hour
	// obeyTimeout bounds the stop of PostgreSQL on a node that was removed.
	obeyTimeout = 3 * time.Minute
)

// question asks whether the caller, whom its certificate names, is still a
// member.
type question struct {
	// MemberID is the etcd member that the caller has; 0 = it does not know.
	MemberID uint64 `json:"member_id,string"`
}

// answer has Removed nil for a member.
type answer struct {
	Removed *cluster.FormerMember `json:"removed,omitempty"`
}

// decideStanding says whether a node was removed. The etcd member tells one life
// of a node from another: a host of its name may have joined since.
func decideStanding(roster []cluster.Member, former []cluster.FormerMember, name string, id uint64) (cluster.FormerMember, bool) {
	f, ok := cluster.FindFormerMember(former, name, id)
	switch {
	case id != 0 && ok:
		return f, true
	case node.HasMember(roster, name):
		return cluster.FormerMember{}, false // or it was never told apart from who has its name now
	case !ok:
		f, ok = cluster.FindFormerMember(former, name, 0)
	}
	if !ok { // so long ago that it is forgotten
		f = cluster.FormerMember{Name: name, MemberID: id, Why: "it is not on the node list"}
	}
	return f, true
}

// standingHandler answers a node that asks, former members included.
func (n *Standing) standingHandler(w http.ResponseWriter, r *http.Request) {
	var req question
	id, err := n.Caller(r)
	if err == nil {
		err = api.Read(w, r, &req)
	}
	var s answer
	if err == nil {
		s.Removed, err = n.Of(r.Context(), id.Node, req.MemberID)
	}
	api.Reply(w, s, err)
}

// Of is what a node was that is no member any more; nil: it is one. id is its etcd member, or
// 0. It reads with a quorum: what it says stops a node.
func (n *Standing) Of(ctx context.Context, name string, id uint64) (*cluster.FormerMember, error) {
	store, err := n.Store()
	if err != nil || n.Removal() != nil {
		return nil, n.NotReadyError()
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	roster, _, err := store.Members(ctx)
	if err != nil {
		return nil, err
	}
	former, err := store.FormerMembers(ctx)
	if err != nil {
		return nil, err
	}
	if f, removed := decideStanding(roster, former, name, id); removed {
		return &f, nil
	}
	return nil, nil
}

// Doubt notes that a peer has refused this node as a stranger: for a while it asks.
func (n *Standing) Doubt() { n.doubtful(doubtFor) }

// doubtful has this node ask for a while whether it is a member.
func (n *Standing) doubtful(d time.Duration) {
	if until := time.Now().Add(d).UnixNano(); until > n.doubt.Load() {
		n.doubt.Store(until)
	}
}

// Watch asks the peers whether this node is still a member whenever there
// is a reason to doubt it.
func (n *Standing) Watch(ctx context.Context) error {
	if r := n.Removal(); r != nil { // known since before this start
		n.obeyRemoval(ctx, *r)
		return nil
	}
	t := time.NewTicker(standingEvery)
	defer t.Stop()
	var leader time.Time // when etcd last had one
	var id uint64
	for leader = time.Now(); ; {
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
				leader = time.Now()
			}
		}
		if time.Since(leader) < leaderless && time.Now().UnixNano() > n.doubt.Load() {
			continue
		}
		if f := n.askStanding(ctx, id); f != nil {
			n.Remove(config.Removal{At: f.RemovedAt, By: f.By, Why: f.Why})
			return nil
		}
	}
}

// askStanding asks one peer after the other; nil = this node is a member, or
// nobody could tell.
func (n *Standing) askStanding(ctx context.Context, id uint64) *cluster.FormerMember {
	for _, m := range n.World().Members {
		if m.Name == n.Config.Name {
			continue
		}
		var s answer
		try, cancel := context.WithTimeout(ctx, 2*node.PeerTimeout)
		err := n.Peers.Call(try, http.MethodPost, m.APIAddr(), pathStanding, question{MemberID: id}, &s)
		cancel()
		if err == nil {
			return s.Removed
		}
	}
	return nil
}

// Remove notes for good that this node is no member any more, and stops what
// it serves. It returns when that is done.
func (n *Standing) Remove(r config.Removal) {
	if !n.removal.CompareAndSwap(nil, &r) {
		return
	}
	if err := n.UpdateState(func(s *config.State) { s.Removed = &r }); err != nil {
		n.Problem(api.CodeRemovedFile, err) // it will be told again after a restart
	}
	n.Event(api.EventMembership, n.Config.Name, cmp.Or(r.By, api.ActorPgha), "%s", r.Text(n.State.ClusterName))
	n.obeyRemoval(context.Background(), r)
}

// obeyRemoval stops what a former member must not serve: its PostgreSQL is of no
// timeline that is known to be right, and its HAProxy knows the cluster as it was.
func (n *Standing) obeyRemoval(ctx context.Context, r config.Removal) {
	n.host.Holds.BlockStarts()
	text := r.Text(n.State.ClusterName)
	n.Log.Error("this node is no member any more", "cluster", n.State.ClusterName, "removed_by", r.By, "removed_at", r.At, "why", r.Why, "to_do", config.RemovalRemedy)
	n.SetEtcdState(text)
	n.Problem(api.CodeRemoved, errors.New(text))
	if err := systemd.NotifyStatus(text + ": " + config.RemovalRemedy); err != nil {
		n.Log.Warn("cannot tell systemd", "err", err)
	}
	n.host.StopEtcd()
	n.stopProcesses(ctx, api.CodeRemovedStop)
}

// EtcdRemoved is what follows when etcd says that this member was removed. The
// peers know by whom; whatever they say, there is nothing to serve any more.
func (n *Standing) EtcdRemoved(ctx context.Context) {
	n.host.Holds.BlockStarts()
	n.doubtful(forEver)
	n.stopProcesses(ctx, api.CodeRemovedStop)
}

// removedStatus is all that a former member can say.
func (n *Standing) removedStatus(r config.Removal) api.Status {
	return n.outOfServiceStatus(api.CodeRemoved, r.Text(n.State.ClusterName), config.RemovalRemedy)
}

// stopProcesses stops the managed processes and records a failure, including a timeout, under code.
func (n *Standing) stopProcesses(ctx context.Context, code api.Code) {
	stopCtx, cancel := context.WithTimeout(ctx, obeyTimeout)
	defer cancel()
	n.ProblemContext(ctx, code, n.host.Programs.Stop(stopCtx))
}

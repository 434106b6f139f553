package recovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
)

const (
	pathFollow    = "/v1/generation/follow"
	followTimeout = 10 * time.Second
	// learnerStartTimeout is how long the next follower waits for the previous one.
	learnerStartTimeout = 15 * time.Second
)

// followRequest asks for a place in the etcd cluster of a generation. The caller has stopped its old etcd member.
type followRequest struct {
	Generation string `json:"generation"` // its ID
}

// followerQueue admits one follower at a time. A starting etcd member asks its peers for the membership, so members that start
// together wait for each other.
type followerQueue struct {
	mu      sync.Mutex
	peerURL string // of the last follower
	addedAt time.Time
}

// Follow makes this node a learner in generation g. The local etcd member must be stopped, and starts empty afterwards. The old
// data stays in place until g has accepted this node, because a recovery may yet need it.
func (r *Recovery) Follow(ctx context.Context, g selffence.Generation) error {
	peer, err := r.requestSeat(ctx, g)
	if err != nil {
		return fmt.Errorf("this node accepts no writes and is waiting to join generation %d, which %s started at %s: %w",
			g.Number, g.By, g.At.Local().Format(time.DateTime), err)
	}
	if err := r.setEtcdAside(); err != nil {
		return fmt.Errorf("move the old etcd data aside: %w", err)
	}
	r.removeFailureRecord()
	if err := r.deps.SelfFence.JoinGeneration(g, peer.PeerURL()); err != nil {
		return err
	}
	r.n.Event(api.EventRecovery, r.n.Config.Name, api.ActorPgha, "%s follows generation %d, which %s started",
		r.n.Config.Name, g.Number, g.By)
	return nil
}

// requestSeat returns the data node that has added this node to g's etcd cluster.
func (r *Recovery) requestSeat(ctx context.Context, g selffence.Generation) (cluster.Member, error) {
	candidates := slices.DeleteFunc(r.n.OtherMembers(), func(m cluster.Member) bool {
		return m.Role != cluster.RoleData || m.Site != g.Site
	})
	if i := slices.IndexFunc(candidates, func(m cluster.Member) bool { return m.Name == g.By }); i > 0 {
		candidates[0], candidates[i] = candidates[i], candidates[0]
	}
	err := errors.New("no data node of the active site is known here: run pgha reset, and join again")
	for _, m := range candidates {
		callCtx, cancel := context.WithTimeout(ctx, followTimeout)
		err = r.n.Peers.Call(callCtx, http.MethodPost, m.APIAddr(), pathFollow, followRequest{g.ID}, nil)
		cancel()
		if err == nil {
			return m, nil
		}
		if err = fmt.Errorf("%s: %w", m.Name, err); errors.Is(err, cluster.ErrConflict) { // asking another node would bypass the queue
			break
		}
	}
	return cluster.Member{}, err
}

func (r *Recovery) followHandler(w http.ResponseWriter, request *http.Request) {
	var req followRequest
	id, err := r.n.Caller(request)
	if err == nil {
		err = api.Read(w, request, &req)
	}
	if err == nil {
		err = r.addFollower(request.Context(), id.Node, req)
	}
	api.Reply(w, node.None{}, err)
}

func (r *Recovery) addFollower(ctx context.Context, name string, req followRequest) error {
	g, srv := r.deps.SelfFence.Generation(), r.deps.Etcd()
	if g.ID != req.Generation || !slices.Contains(g.Kept, name) || srv == nil {
		return cluster.Errorf(cluster.CodeNoMember, "this node is not in a generation that %s may follow", name)
	}
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	m, err := r.n.Member(name)
	if err != nil {
		return err
	}
	// The follower may still run a primary, whose Patroni would take a vacant leader key.
	if l, err := r.n.Leadership(ctx); err != nil || l.Serving() == "" {
		return cluster.Errorf(cluster.CodeConflict, "the new generation has no primary yet")
	}
	q := &r.followers
	q.mu.Lock()
	defer q.mu.Unlock()
	st, err := srv.Status(ctx)
	if err != nil {
		return err
	}
	if q.peerURL != m.PeerURL() && time.Since(q.addedAt) < learnerStartTimeout &&
		slices.ContainsFunc(st.Members, func(e embedded.Member) bool { return e.PeerURL == q.peerURL && !e.Started }) {
		return cluster.Errorf(cluster.CodeConflict, "another member is joining")
	}
	if _, _, err := srv.AddLearner(ctx, m.PeerURL()); err != nil {
		return err
	}
	if q.peerURL != m.PeerURL() || time.Since(q.addedAt) > 2*learnerStartTimeout { // a failing follower must not block the others
		q.peerURL, q.addedAt = m.PeerURL(), time.Now()
	}
	return nil
}

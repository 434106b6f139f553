package selffence

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// exchangeMessage is both the request and the response in an exchange of generations and marks.
type exchangeMessage struct {
	Generation Generation `json:"generation"`
	Mark       mark       `json:"mark"`          // the sender's mark
	Seen       mark       `json:"seen"`          // the newest mark received from the recipient
	Ack        string     `json:"ack,omitempty"` // confirms the sender's run that the recipient last saw
	Roster     *roster    `json:"roster,omitempty"`
}

func (n *Monitor) messageFor(name string) exchangeMessage {
	m := exchangeMessage{Generation: n.generationFor(name)}
	if r := n.currentRoster(); r != nil && node.HasMember(r.Members, name) {
		m.Roster = r
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	m.Mark, m.Seen, m.Ack = n.marks.latest(), n.marks.lastSeen(name), n.acks[name]
	return m
}

// processMessage handles a message from the authenticated node name, and fences this node if necessary.
func (n *Monitor) processMessage(name string, m exchangeMessage) {
	own := n.Newest()
	n.mu.Lock()
	local := n.marks.latest()
	n.informed[name] = m.Generation.ID
	rolledBack := n.marks.isMissing(m.Seen)
	if !rolledBack {
		n.acks[name] = m.Seen.Run
	}
	n.marks.recordPeer(name, m.Mark, m.Ack)
	n.mu.Unlock()
	switch standing := cluster.DecideStanding(own.Ref(), m.Generation.Ref(), true); {
	case !standing.IsBelieved():
		return // the peer learns this from the exchange, or its message is stale
	case standing == cluster.StandingLater:
		n.supersede(m.Generation)
	case rolledBack:
		n.fenceNode(n.rollbackFence(name, m.Seen, local))
	}
	n.adoptRoster(m.Roster)
}

// sender describes the caller of an exchange.
type sender struct {
	name       string
	isDataNode bool // by its certificate
	isReplaced bool // another host has joined under its name
}

// answer handles the message of a member, of a former member, or of a node that has joined a later generation.
func (n *Monitor) answer(from sender, in exchangeMessage) exchangeMessage {
	out := n.messageFor(from.name) // before the caller's mark is recorded
	if node.HasMember(n.World().Members, from.name) && !from.isReplaced {
		n.processMessage(from.name, in)
		return out
	}
	// A witness cannot check the signature, but any data node could have made it.
	proven := n.isSigned(in.Generation) && (n.EncryptionKey != nil || from.isDataNode)
	if cluster.DecideStanding(n.Newest().Ref(), in.Generation.Ref(), proven) == cluster.StandingLater {
		n.supersede(in.Generation)
	}
	if from.isDataNode && !n.hasJoinedNewest() { // the own list may lack every node that can admit a follower
		n.adoptRoster(in.Roster)
	}
	if from.isReplaced && n.hasJoinedNewest() {
		out.Generation = out.Generation.without(from.name)
	}
	return exchangeMessage{Generation: out.Generation} // a former member must not see its successor's marks
}

// ObserveGeneration handles a generation that was verified outside an exchange, and fences this node if g supersedes its own. It
// reports whether g itself is superseded.
func (n *Monitor) ObserveGeneration(g Generation) (stale bool) {
	own := n.Newest()
	if g.supersedes(own) {
		n.supersede(g)
	}
	return own.supersedes(g)
}

// handleExchange also serves former members, which must learn that they were replaced.
func (n *Monitor) handleExchange(w http.ResponseWriter, r *http.Request) {
	var in exchangeMessage
	id, err := n.Caller(r)
	if err == nil {
		err = api.Read(w, r, &in)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	from := sender{name: id.Node, isDataNode: id.Role == pki.RoleNode, isReplaced: n.CheckNotReplaced(r, id.Node) != nil}
	api.Reply(w, n.answer(from, in), nil)
}

// exchangeWith exchanges messages with m. It returns the newest generation that m knew, and whether m responded.
func (n *Monitor) exchangeWith(ctx context.Context, m cluster.Member) (Generation, bool) {
	ctx, cancel := context.WithTimeout(ctx, n.TimeoutFor(m.Name, node.PeerTimeout))
	defer cancel()
	in := n.messageFor(m.Name)
	var out exchangeMessage
	if err := n.call(ctx, m, pathExchange, in, &out); err != nil {
		return Generation{}, isPeerResponse(err) // an older pgha lacks this endpoint
	}
	if in.Generation.ID == n.Newest().ID {
		n.forgetLeftBehind(m)
	}
	n.processMessage(m.Name, out)
	return out.Generation, true
}

// isPeerResponse reports whether err is a response from a running pgha.
func isPeerResponse(err error) bool {
	var refusal *cluster.Error
	return errors.As(err, &refusal) || errors.Is(err, api.ErrAnswered)
}

// exchangeWithAll contacts peers concurrently and returns those that did not respond.
func (n *Monitor) exchangeWithAll(ctx context.Context, peers []cluster.Member) (silent []cluster.Member) {
	var wg sync.WaitGroup
	responded := make([]bool, len(peers))
	for i, m := range peers {
		wg.Go(func() { _, responded[i] = n.exchangeWith(ctx, m) })
	}
	wg.Wait()
	for i, m := range peers {
		if !responded[i] {
			silent = append(silent, m)
		}
	}
	return silent
}

// formerMembers returns the members of earlier generations that have not rejoined.
func (n *Monitor) formerMembers() []cluster.Member {
	members := n.World().Members
	return slices.DeleteFunc(slices.Clone(n.Generation().Former), func(f cluster.Member) bool {
		return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == f.Name || m.Addr == f.Addr })
	})
}

// FormerAddrs returns the addresses of former members, which need API access to learn that they were replaced.
func (n *Monitor) FormerAddrs() []netip.Addr {
	var out []netip.Addr
	for _, m := range n.formerMembers() {
		out = append(out, m.Addr)
	}
	return out
}

// CanStartEtcd contacts the other members before this node participates, and returns false if the node is fenced. If no peer
// responds, startup proceeds: an isolated node can do no harm and finds out later.
func (n *Monitor) CanStartEtcd(ctx context.Context) bool {
	others := n.OtherMembers()
	silent := n.exchangeWithAll(ctx, others)
	if len(silent) == len(others) && ctx.Err() == nil {
		silent = n.exchangeWithAll(ctx, others)
	}
	n.awaitAnnouncement(ctx, silent)
	if n.Fenced() != nil {
		return false
	}
	n.Problem(api.CodeStartMark, n.advanceMark())
	return true
}

// awaitAnnouncement delays a possible primary while a data node of another site is silent. That site may have taken over, and go on
// with nodes that this node cannot ask because it does not know them. They call within one round of their exchanges.
func (n *Monitor) awaitAnnouncement(ctx context.Context, silent []cluster.Member) {
	w := n.World()
	isRemoteDataNode := func(m cluster.Member) bool { return m.Role == cluster.RoleData && w.Settings.IsRemote(m) }
	if n.Config.Role != cluster.RoleData || w.IsRemote(n.Config.Name) || !slices.ContainsFunc(silent, isRemoteDataNode) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, node.MarkExchangeInterval.Active()+node.PeerTimeout+node.SiteDelay)
	defer cancel()
	// A running PostgreSQL shows that only the daemon has restarted. Its write lease must not lapse.
	poll.Holds(ctx, 100*time.Millisecond, 0, func() bool { return !n.hasJoinedNewest() || n.host.Position() != 0 })
}

// advanceMark writes the first mark of this run, or increments it. It does nothing on a host without the node's address. That
// host may be a clone, and its marks would make the real node appear rolled back.
func (n *Monitor) advanceMark() error {
	if local, err := host.HasAddress(n.Config.Address); err == nil && !local {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.runStarted {
		return n.marks.increment(n.Paths.Marks())
	}
	err := n.marks.beginRun(n.Paths.Marks())
	n.runStarted = err == nil
	return err
}

// RunExchange periodically exchanges generations and marks with peers until ctx is done. A fenced node only passes on the news.
func (n *Monitor) RunExchange(ctx context.Context) error {
	t := time.NewTicker(node.MarkExchangeInterval.Active())
	defer t.Stop()
	var last, lastFormer time.Time
	var markedPosition uint64 // WAL position at the last mark
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.announceCh:
			n.exchangeWithAll(ctx, n.uninformedMembers())
			continue
		case <-t.C:
		}
		position := n.host.Position()
		marksDue := n.Fenced() == nil && (position != markedPosition || n.Pacer.IsDue(node.MarkExchangeInterval, last))
		if marksDue {
			last, markedPosition = time.Now(), position
			n.ProblemContext(ctx, api.CodeStartMark, n.advanceMark())
		}
		formerDue := time.Since(lastFormer) >= formerMemberInterval
		if formerDue {
			lastFormer = time.Now()
		}
		n.exchangeWithAll(ctx, n.exchangePeers(marksDue, formerDue))
	}
}

// exchangePeers returns the nodes to call in one round.
func (n *Monitor) exchangePeers(marksDue, formerDue bool) []cluster.Member {
	peers := n.uninformedMembers()
	if n.Fenced() != nil {
		return peers
	}
	if marksDue {
		peers = append(n.OtherMembers(), n.leftBehindMembers()...)
	}
	if formerDue {
		peers = append(peers, n.formerMembers()...)
	}
	return peers
}

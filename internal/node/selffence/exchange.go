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
	"pgha/internal/base/schedule"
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

func (m *Monitor) messageFor(name string) exchangeMessage {
	message := exchangeMessage{Generation: m.generationFor(name)}
	if r := m.currentRoster(); r != nil && node.HasMember(r.Members, name) {
		message.Roster = r
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	message.Mark, message.Seen, message.Ack = m.marks.latest(), m.marks.lastSeen(name), m.acks[name]
	if m.successor != nil { // its founder may have accepted a rollback
		message.Seen = mark{}
	}
	return message
}

// processMessage handles a message from the authenticated node name, and fences this node if necessary.
func (m *Monitor) processMessage(name string, message exchangeMessage) {
	own := m.Newest()
	if own.Number != 0 && message.Generation.Number != 0 && own.Detached != message.Generation.Detached {
		return
	}
	// A lost member repeats the new generation, but remembers the marks from before the rollback that this node has recovered from.
	isLost := node.HasMember(m.formerMembers(), name)
	m.mu.Lock()
	local := m.marks.latest()
	m.informed[name] = message.Generation.ID
	rolledBack := m.marks.isMissing(message.Seen)
	if !rolledBack {
		m.acks[name] = message.Seen.Run
	}
	m.marks.recordPeer(name, message.Mark, message.Ack)
	m.mu.Unlock()
	switch standing := cluster.DecideStanding(own.Ref(), message.Generation.Ref(), true); {
	case !standing.IsBelieved():
		return // the peer learns this from the exchange, or its message is stale
	case standing == cluster.StandingLater:
		m.supersede(message.Generation)
	case rolledBack && !isLost:
		m.fenceNode(m.rollbackFence(name, message.Seen, local))
	}
	m.adoptRoster(message.Roster)
}

// sender describes the caller of an exchange.
type sender struct {
	name       string
	isDataNode bool // by its certificate
	isReplaced bool // another host has joined under its name
}

// answer handles the message of a member, of a former member, or of a node that has joined a later generation.
func (m *Monitor) answer(from sender, in exchangeMessage) exchangeMessage {
	out := m.messageFor(from.name) // before the caller's mark is recorded
	if node.HasMember(m.n.World().Members, from.name) && !from.isReplaced {
		m.processMessage(from.name, in)
		return out
	}
	if m.Generation().Detached != in.Generation.Detached {
		return exchangeMessage{} // version 0.5.0 would give way to a detached copy
	}
	// A witness cannot check the signature, but any data node could have made it.
	proven := m.isSigned(in.Generation) && (m.n.EncryptionKey != nil || from.isDataNode)
	if cluster.DecideStanding(m.Newest().Ref(), in.Generation.Ref(), proven) == cluster.StandingLater {
		m.supersede(in.Generation)
	}
	if from.isDataNode && !m.hasJoinedNewest() { // the own list may lack every node that can admit a follower
		m.adoptRoster(in.Roster)
	}
	if from.isReplaced && m.hasJoinedNewest() {
		out.Generation = out.Generation.without(from.name)
	}
	return exchangeMessage{Generation: out.Generation} // a former member must not see its successor's marks
}

// ObserveGeneration handles a generation that was verified outside an exchange, and fences this node if g supersedes its own. It
// reports whether g itself is superseded.
func (m *Monitor) ObserveGeneration(g Generation) (stale bool) {
	own := m.Newest()
	if g.Replaces(own) {
		m.supersede(g)
	}
	return own.supersedes(g)
}

// handleExchange also serves former members, which must learn that they were replaced.
func (m *Monitor) handleExchange(w http.ResponseWriter, r *http.Request) {
	var in exchangeMessage
	id, err := m.n.Caller(r)
	if err == nil {
		err = api.Read(w, r, &in)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	from := sender{name: id.Node, isDataNode: id.Role == pki.RoleNode, isReplaced: m.n.CheckNotReplaced(r, id.Node) != nil}
	api.Reply(w, m.answer(from, in), nil)
}

// exchangeWith exchanges messages with m. It returns the newest generation that m knew, and whether m responded.
func (m *Monitor) exchangeWith(ctx context.Context, member cluster.Member) (Generation, bool) {
	ctx, cancel := context.WithTimeout(ctx, m.n.TimeoutFor(member.Name, node.PeerTimeout))
	defer cancel()
	in := m.messageFor(member.Name)
	var out exchangeMessage
	if err := m.call(ctx, member, pathExchange, in, &out); err != nil {
		return Generation{}, isPeerResponse(err) // an older pgha lacks this endpoint
	}
	if in.Generation.ID == m.Newest().ID {
		m.forgetLeftBehind(member)
	}
	m.processMessage(member.Name, out)
	return out.Generation, true
}

// isPeerResponse reports whether err is a response from a running pgha.
func isPeerResponse(err error) bool {
	var refusal *cluster.Error
	return errors.As(err, &refusal) || errors.Is(err, api.ErrAnswered)
}

// exchangeWithAll contacts peers concurrently and returns those that did not respond.
func (m *Monitor) exchangeWithAll(ctx context.Context, peers []cluster.Member) (silent []cluster.Member) {
	var wg sync.WaitGroup
	responded := make([]bool, len(peers))
	for i, member := range peers {
		wg.Go(func() { _, responded[i] = m.exchangeWith(ctx, member) })
	}
	wg.Wait()
	for i, member := range peers {
		if !responded[i] {
			silent = append(silent, member)
		}
	}
	return silent
}

// formerMembers returns the members of earlier generations that have not rejoined.
func (m *Monitor) formerMembers() []cluster.Member {
	members := m.n.World().Members
	return slices.DeleteFunc(slices.Clone(m.Generation().Former), func(f cluster.Member) bool {
		return slices.ContainsFunc(members, func(member cluster.Member) bool { return member.Name == f.Name || member.Addr == f.Addr })
	})
}

// FormerAddrs returns the addresses of former members, which need API access to learn that they were replaced.
func (m *Monitor) FormerAddrs() []netip.Addr {
	var out []netip.Addr
	for _, member := range m.formerMembers() {
		out = append(out, member.Addr)
	}
	return out
}

// CanStartEtcd contacts the other members before this node participates, and returns false if the node is fenced. If no peer
// responds, startup proceeds: an isolated node can do no harm and finds out later.
func (m *Monitor) CanStartEtcd(ctx context.Context) bool {
	others := m.n.OtherMembers()
	silent := m.exchangeWithAll(ctx, others)
	if len(silent) == len(others) && ctx.Err() == nil {
		silent = m.exchangeWithAll(ctx, others)
	}
	m.awaitAnnouncement(ctx, silent)
	if m.Fenced() != nil {
		return false
	}
	m.n.Problem(api.CodeStartMark, m.advanceMark())
	return true
}

// awaitAnnouncement delays a possible primary while a data node of another site is silent. That site may have taken over, and go on
// with nodes that this node cannot ask because it does not know them. They call within one round of their exchanges.
func (m *Monitor) awaitAnnouncement(ctx context.Context, silent []cluster.Member) {
	w := m.n.World()
	isRemoteDataNode := func(member cluster.Member) bool {
		return member.Role == cluster.RoleData && w.Settings.IsRemote(member)
	}
	if m.n.Config.Role != cluster.RoleData || w.IsRemote(m.n.Config.Name) || !slices.ContainsFunc(silent, isRemoteDataNode) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, node.MarkExchangeInterval.Active()+node.PeerTimeout+node.SiteDelay)
	defer cancel()
	// A running PostgreSQL shows that only the daemon has restarted. Its write lease must not lapse.
	poll.Holds(ctx, 100*time.Millisecond, 0, func() bool { return !m.hasJoinedNewest() || m.deps.Position() != 0 })
}

// advanceMark writes the first mark of this run, or increments it. It does nothing on a host without the node's address. That
// host may be a clone, and its marks would make the real node appear rolled back.
func (m *Monitor) advanceMark() error {
	if local, err := host.HasAddress(m.n.Config.Address); err == nil && !local {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.n.Paths.UpdateSpareOfMarks() // before a peer can see the mark
	if m.runStarted {
		return m.marks.increment(m.n.Paths.Marks())
	}
	err := m.marks.beginRun(m.n.Paths.Marks())
	m.runStarted = err == nil
	return err
}

// AnnounceGenerations tells the peers of each new generation at once, until ctx is done.
func (m *Monitor) AnnounceGenerations(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.announceCh:
			m.exchangeWithAll(ctx, m.uninformedMembers())
		}
	}
}

// ExchangeJob exchanges generations and marks with peers. A fenced node only passes on the news.
func (m *Monitor) ExchangeJob() schedule.Job {
	var last, lastFormer time.Time
	var markedPosition uint64 // WAL position at the last mark
	exchange := func(ctx context.Context) error {
		position := m.deps.Position()
		marksDue := m.Fenced() == nil && (position != markedPosition || m.n.Pacer.IsDue(node.MarkExchangeInterval, last))
		if marksDue {
			last, markedPosition = time.Now(), position
			m.n.ProblemContext(ctx, api.CodeStartMark, m.advanceMark())
		}
		formerDue := time.Since(lastFormer) >= formerMemberInterval
		if formerDue {
			lastFormer = time.Now()
		}
		m.exchangeWithAll(ctx, m.exchangePeers(marksDue, formerDue))
		return nil
	}
	return schedule.Job{Name: "exchange generations", Every: node.MarkExchangeInterval.Active(), WaitFirst: true, Run: exchange}
}

// exchangePeers returns the nodes to call in one round.
func (m *Monitor) exchangePeers(marksDue, formerDue bool) []cluster.Member {
	peers := m.uninformedMembers()
	if m.Fenced() != nil {
		return peers
	}
	if marksDue {
		peers = append(m.n.OtherMembers(), m.leftBehindMembers()...)
	}
	if formerDue {
		peers = append(peers, m.formerMembers()...)
	}
	return peers
}

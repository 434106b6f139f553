package selffence

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// exchangeMessage is both the request and the response in an exchange of generations and marks.
type exchangeMessage struct {
	Generation Generation `json:"generation"`
	Mark       mark       `json:"mark"`          // the sender's mark
	Seen       mark       `json:"seen"`          // the newest mark received from the recipient
	Ack        string     `json:"ack,omitempty"` // confirms the sender's run that the recipient last saw
}

func (n *Monitor) messageFor(name string) exchangeMessage {
	g := n.generationFor(name)
	n.mu.Lock()
	defer n.mu.Unlock()
	return exchangeMessage{Generation: g, Mark: n.marks.latest(), Seen: n.marks.lastSeen(name), Ack: n.acks[name]}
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
	switch {
	case m.Generation.supersedes(own):
		n.supersede(m.Generation)
	case own.supersedes(m.Generation):
		// The peer learns this from the exchange, or its message is stale.
	case rolledBack:
		n.fenceNode(rollbackFence(n.Config.Name, name, m.Seen, local))
	}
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
	out := n.messageFor(id.Node) // before the caller's mark is recorded
	if !node.HasMember(n.World().Members, id.Node) || n.CheckNotReplaced(r, id.Node) != nil {
		// A former member gets only the generation. Its message must not fence this node, and it must not see its successor's marks.
		out.Generation.Kept = nil
		api.Reply(w, exchangeMessage{Generation: out.Generation}, nil)
		return
	}
	n.processMessage(id.Node, in)
	api.Reply(w, out, nil)
}

// exchangeWith exchanges messages with m and reports whether m responded.
func (n *Monitor) exchangeWith(ctx context.Context, m cluster.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, n.TimeoutFor(m.Name, node.PeerTimeout))
	defer cancel()
	var out exchangeMessage
	err := n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), pathExchange, n.messageFor(m.Name), &out)
	if err == nil {
		n.processMessage(m.Name, out)
		return true
	}
	return isPeerResponse(err) // an older pgha lacks this endpoint
}

// isPeerResponse reports whether err is a response from a running pgha.
func isPeerResponse(err error) bool {
	var refusal *cluster.Error
	return errors.As(err, &refusal) || errors.Is(err, api.ErrAnswered)
}

// exchangeWithAll contacts peers concurrently and reports whether any responded.
func (n *Monitor) exchangeWithAll(ctx context.Context, peers []cluster.Member) bool {
	var group errgroup.Group
	got := make([]bool, len(peers))
	for i, m := range peers {
		group.Go(func() error {
			got[i] = n.exchangeWith(ctx, m)
			return nil
		})
	}
	_ = group.Wait() // always nil
	return slices.Contains(got, true)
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
	for range 2 {
		others := n.OtherMembers()
		if len(others) == 0 || ctx.Err() != nil || n.exchangeWithAll(ctx, others) {
			break
		}
	}
	if n.Fenced() != nil {
		return false
	}
	n.Problem(api.CodeStartMark, n.advanceMark())
	return true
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

// RunExchange periodically exchanges generations and marks with peers until ctx is done or this node is fenced.
func (n *Monitor) RunExchange(ctx context.Context) error {
	t := time.NewTicker(node.MarkExchangeInterval.Active())
	defer t.Stop()
	var last, lastFormer time.Time
	var markedPosition uint64 // WAL position at the last mark
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.fencedCh:
			<-ctx.Done()
			return nil
		case <-n.announceCh:
			n.exchangeWithAll(ctx, n.uninformedMembers())
			continue
		case <-t.C:
		}
		peers := n.uninformedMembers()
		if position := n.host.Position(); position != markedPosition || n.Pacer.IsDue(node.MarkExchangeInterval, last) {
			last, markedPosition = time.Now(), position
			n.ProblemContext(ctx, api.CodeStartMark, n.advanceMark())
			peers = n.OtherMembers()
		}
		if time.Since(lastFormer) >= formerMemberInterval {
			lastFormer = time.Now()
			peers = append(peers, n.formerMembers()...)
		}
		n.exchangeWithAll(ctx, peers)
	}
}

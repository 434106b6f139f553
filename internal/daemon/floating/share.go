package floating

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/tick"
	"pgha/internal/host/floatip"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// pathConnections is not a task, because each task makes an idle node poll faster.
	pathConnections = "/v1/floating/connections"

	subjectConnections = "floating address connections"
	// shareInterval is the age below which a connection may be unknown to the next holder.
	shareInterval = time.Second
	// shareFailureDelay outlasts the reports of a failed node, which has a condition of its own.
	shareFailureDelay = 15 * time.Second
)

// sharedList is the holder's list of connections, as another node receives it.
type sharedList struct {
	Address     netip.Addr           `json:"address"`
	Connections []floatip.Connection `json:"connections"`
	// First marks the first list since the sender took the address. The answer then has the list that it replaces, which a sender
	// that has rebooted lacks.
	First bool `json:"first,omitzero"`
}

// delivery identifies a list and the daemon that has received it.
type delivery struct {
	version       int
	daemonStarted int64
}

// sharer sends each version of a list once to each daemon that could take the address.
type sharer struct {
	send      func(context.Context, cluster.Member, sharedList) ([]floatip.Connection, error)
	delivered map[string]delivery // by node
}

// share sends the list to the members that lack it. It returns the connections of an earlier holder that they knew.
func (s *sharer) share(
	ctx context.Context, a netip.Addr, list *connectionList, members []cluster.Member, reports map[string]api.Report,
) (earlier []floatip.Connection, err error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	mu.Lock()
	for _, member := range members {
		r := reports[member.Name]
		next := delivery{list.version, r.Started.UnixNano()}
		last, known := s.delivered[member.Name]
		if list.version == 0 || last == next || r.Floating.Address != a || !r.Floating.Resets { // an older pgha lacks the route
			continue
		}
		wg.Go(func() {
			replaced, sendErr := s.send(ctx, member, sharedList{Address: a, Connections: list.connections, First: !known})
			mu.Lock()
			defer mu.Unlock()
			if sendErr != nil {
				err = fmt.Errorf("send the list to %s, which needs it to reset them after a failover: %w", member.Name, sendErr)
				return
			}
			s.delivered[member.Name] = next
			if len(replaced) > len(earlier) { // all receivers had nearly the same list
				earlier = replaced
			}
		})
	}
	mu.Unlock()
	wg.Wait()
	return without(earlier, list.connections), err
}

// shareConnections keeps the other nodes' lists current until ctx ends.
func (m *Manager) shareConnections(ctx context.Context, b floatip.Binding) {
	defer m.problem(subjectConnections, nil)
	var list connectionList
	s := sharer{send: m.sendList, delivered: map[string]delivery{}}
	linkUp := func() bool {
		link, err := b.ReadLink()
		return err != nil || link.Up
	}
	for lastSuccess := time.Now(); poll.Sleep(ctx, tick.Until(shareInterval)); {
		lost, listErr := list.refresh(ctx, m.deps, b.Addr, linkUp)
		earlier, sendErr := s.share(ctx, b.Addr, &list, m.n.OtherMembers(), m.n.Peers.RecentReports())
		m.startResets(ctx, b.Addr, append(lost, earlier...))
		err := cmp.Or(listErr, sendErr)
		if err == nil && list.truncated {
			err = errTooManyConnections
		}
		if err == nil {
			lastSuccess = time.Now()
		}
		if ctx.Err() == nil && (err == nil || time.Since(lastSuccess) > shareFailureDelay) {
			m.problem(subjectConnections, err)
		}
	}
}

func (m *Manager) sendList(ctx context.Context, to cluster.Member, list sharedList) ([]floatip.Connection, error) {
	ctx, cancel := context.WithTimeout(ctx, m.n.TimeoutFor(to.Name, node.PeerTimeout))
	defer cancel()
	var replaced sharedList
	err := m.n.Peers.Call(ctx, http.MethodPut, to.APIAddr(), pathConnections, list, &replaced)
	return replaced.Connections, err
}

// endpoint returns the route on which a node receives the holder's list. m is nil on a witness.
func (m *Manager) endpoint() node.Endpoint {
	return node.DataMembers.Allow("PUT "+pathConnections, func(w http.ResponseWriter, r *http.Request) {
		var list, replaced sharedList
		err := api.Read(w, r, &list)
		if err == nil {
			replaced, err = m.receiveList(list)
		}
		api.Reply(w, replaced, err)
	})
}

func (m *Manager) receiveList(list sharedList) (replaced sharedList, err error) {
	switch {
	case m == nil:
		return replaced, cluster.Errorf(cluster.CodeBadRequest, "a witness holds no floating address")
	case !list.Address.IsValid() || len(list.Connections) > maxConnections:
		return replaced, cluster.Errorf(cluster.CodeBadRequest, "the list needs an address and at most %d connections", maxConnections)
	}
	if old := m.received.Swap(&list); list.First && old != nil && old.Address == list.Address {
		return *old, nil
	}
	return replaced, nil
}

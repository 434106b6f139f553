package node

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/netpath"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
)

const (
	pathInterval = 5 * time.Second
	// pathSettleTime exceeds the time in which all members notice, and report, that one of them has stopped or started.
	pathSettleTime = 15 * time.Second
)

// pathState describes the time since a member has begun, or ceased, to answer.
type pathState struct {
	since time.Time
	fault string // found by the last probe
}

func (s pathState) isSettled() bool { return time.Since(s.since) >= pathSettleTime }

// recordAnswer stores the outcome of a request to a member. It must be called with mu held.
func (p *Peers) recordAnswer(name string, answered bool) {
	if wasUnreachable, known := p.unreachable[name]; !known || wasUnreachable == answered {
		p.paths[name] = &pathState{since: time.Now()}
	}
	p.unreachable[name] = !answered
}

// pathJob probes the paths to the members that do not answer.
func (p *Peers) pathJob() schedule.Job {
	return schedule.Job{
		Name: "probe paths to silent members", Every: pathInterval, WaitFirst: true,
		While: func() bool { return p.UnreachableCount() > 0 },
		Run: func(ctx context.Context) error {
			for _, m := range p.n.OtherMembers() {
				p.probePath(ctx, m)
			}
			return nil
		},
	}
}

func (p *Peers) probePath(ctx context.Context, m cluster.Member) {
	p.mu.Lock()
	path, isSilent := p.paths[m.Name], p.unreachable[m.Name]
	p.mu.Unlock()
	if !isSilent {
		return
	}
	fault := findPathFault(ctx, m)
	p.mu.Lock()
	defer p.mu.Unlock()
	path.fault = fault // without effect if the member has answered meanwhile
}

// findPathFault returns a fault only with proof that the member's daemon listens.
func findPathFault(ctx context.Context, m cluster.Member) string {
	etcd := netip.AddrPortFrom(m.Addr, m.Ports.EtcdPeer).String()
	switch state := netpath.Probe(ctx, m.APIAddr()); {
	case state == netpath.DropsLarge:
		return api.LargePacketsLost
	case state != netpath.Silent, netpath.Connect(ctx, etcd) != netpath.Open:
		return ""
	case netpath.Connect(ctx, m.APIAddr()) == netpath.Silent: // otherwise the host has just returned
		return fmt.Sprintf("TCP port %d is blocked", m.Ports.API)
	}
	return ""
}

// SteadilyReached returns the members that have answered every request for a while.
func (p *Peers) SteadilyReached() []string {
	recent := slices.Sorted(maps.Keys(p.RecentReports()))
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(recent, func(name string) bool { return p.unreachable[name] || !p.paths[name].isSettled() })
}

// PathFault returns the evidence that a member runs although it does not answer this node, or "". reports are those of the others.
func (p *Peers) PathFault(name string, reports map[string]api.Report) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.unreachable[name] {
		return ""
	}
	if path := p.paths[name]; path.fault != "" || !path.isSettled() {
		return path.fault
	}
	for _, other := range slices.Sorted(maps.Keys(reports)) {
		if slices.Contains(reports[other].Reaches, name) {
			return "it answers " + other
		}
	}
	return ""
}

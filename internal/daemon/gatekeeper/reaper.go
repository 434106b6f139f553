package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/base/schedule"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/haproxy"
)

// A failed host does not close its sessions. HAProxy closes only the sessions of its newest process; old processes left by a
// reload run no health checks and accept no such command. So the sessions of all processes are killed in the kernel.

const reapInterval = 2 * time.Second

// deadPeerTimeout returns how long a peer may be unresponsive before its sessions are killed. The kernel alone would retransmit
// for 15 minutes.
func deadPeerTimeout(profile string) time.Duration {
	switch profile {
	case haproxy.ProfileSteady:
		return 20 * time.Second
	case haproxy.ProfileWide:
		return 40 * time.Second
	}
	return 10 * time.Second
}

// reaperJob kills sessions with data nodes that are down, and with clients whose hosts are unreachable, which would otherwise keep
// their locks.
func (k *Keeper) reaperJob() schedule.Job {
	var retransmits retransmitTracker
	reap := func(ctx context.Context) error {
		err := k.reapDownNodes(ctx)
		count, countErr := host.TCPStallCount()
		if countErr != nil || retransmits.needsScan(count, deadPeerTimeout(k.n.World().Settings.Profile), time.Now()) {
			err = errors.Join(err, k.reapDeadPeers(ctx))
		}
		k.n.ProblemContext(ctx, api.CodeSessionCleanup, err)
		return nil
	}
	return schedule.Job{Name: "end lost sessions", Every: reapInterval, WaitFirst: true, Run: reap}
}

// retransmitTracker follows the host-wide TCP retransmission count to avoid session scans, the most expensive step here.
type retransmitTracker struct {
	count                uint64
	changedAt, scannedAt time.Time
}

// needsScan reports whether a peer may have been dead for limit, which implies a recent retransmission. The window is three times
// limit because the backoff doubles. One scan per window runs in any case.
func (r *retransmitTracker) needsScan(count uint64, limit time.Duration, now time.Time) bool {
	if count != r.count {
		r.count, r.changedAt = count, now
	}
	window := 3 * limit
	hasRetransmitted, hasScanned := now.Sub(r.changedAt) < window, now.Sub(r.scannedAt) < window
	if !hasRetransmitted && hasScanned {
		return false
	}
	r.scannedAt = now
	return true
}

// reapDownNodes kills HAProxy's sessions with the nodes that downNodes returns.
func (k *Keeper) reapDownNodes(ctx context.Context) error {
	stats, err := k.deps.Programs.Runtime.ShowStat(ctx)
	if err != nil {
		return nil // HAProxy is starting: it has no sessions, or the next pass retries
	}
	down := map[netip.AddrPort]bool{}
	var ports []kernel.PortFilter
	for _, m := range downNodes(k.n.World().Members, stats, k.Gate.Status()) {
		down[netip.AddrPortFrom(m.Addr.Unmap(), m.Ports.Postgres)] = true
		ports = append(ports, kernel.PortFilter{Remote: m.Ports.Postgres})
	}
	if len(down) == 0 {
		return nil
	}
	killed, err := k.Kernel.KillMatching(ctx, ports, func(s kernel.Session) bool {
		return down[s.Remote] && s.UID == k.deps.Owners.HAProxy.UID
	})
	if killed > 0 {
		k.n.Log.Info("closed sessions with unreachable nodes", "sessions", killed)
	}
	if err != nil {
		return fmt.Errorf("close sessions with unreachable nodes: %w", err)
	}
	return nil
}

// downNodes returns the data nodes that are neither the gate owner nor, by HAProxy's checks, a replica; sessions with them are
// useless. The owner is exempt regardless of the checks. It returns nil while the owner is uncertain, because a new owner fails
// the replica check too.
func downNodes(members []cluster.Member, stats []haproxy.ServerStat, s gate.Status) []cluster.Member {
	if !isOwnerCurrent(s) {
		return nil
	}
	down := map[string]bool{}
	for _, srv := range stats {
		if srv.Backend == haproxy.BackendReadOnly {
			down[srv.Server] = !srv.Up && !srv.IsDraining()
		} else if _, known := down[srv.Server]; !known && srv.Backend == haproxy.BackendPrimary {
			down[srv.Server] = true // the read-only backend omits the nodes of other sites
		}
	}
	var nodes []cluster.Member
	for _, m := range members {
		if m.Role == cluster.RoleData && m.Name != s.Owner && down[m.Name] {
			nodes = append(nodes, m)
		}
	}
	return nodes
}

// reapDeadPeers kills the PostgreSQL and HAProxy sessions that have data to send to an unresponsive peer.
func (k *Keeper) reapDeadPeers(ctx context.Context) error {
	w := k.n.World()
	p := k.n.Config.Ports
	ports := []kernel.PortFilter{{Local: p.ReadWrite}, {Local: p.ReadOnly}, {Local: p.Postgres}}
	if port := w.Settings.DirectPort; port != 0 {
		ports = append(ports, kernel.PortFilter{Local: port})
	}
	seen := map[uint16]bool{}
	for _, m := range w.Members {
		if m.Role == cluster.RoleData && !seen[m.Ports.Postgres] {
			seen[m.Ports.Postgres] = true
			ports = append(ports, kernel.PortFilter{Remote: m.Ports.Postgres})
		}
	}
	limit := deadPeerTimeout(w.Settings.Profile)
	isPausedTransfer := k.pausedTransfers(ctx)
	killed, err := k.Kernel.KillMatching(ctx, ports, func(s kernel.Session) bool { return s.IsPeerDead(limit) && !isPausedTransfer(s) })
	if killed > 0 {
		k.n.Log.Info("closed sessions with unresponsive peers", "sessions", killed, "for", limit)
	}
	if err != nil {
		return fmt.Errorf("close sessions with unresponsive peers: %w", err)
	}
	return nil
}

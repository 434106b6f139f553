package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/haproxy"
)

// Whose host is lost ends no session. HAProxy ends those that its newest process has;
// older ones, which a reload has left with their sessions, check no server and take no
// such command. So the kernel ends them all, whatever process has them.

// lostEvery is how often this node looks for sessions whose other end is lost.
const lostEvery = 2 * time.Second

// goneAfter is for how long, in a profile, a peer may answer nothing before its
// sessions end. The kernel would go on asking for a quarter of an hour.
func goneAfter(profile string) time.Duration {
	switch profile {
	case haproxy.ProfileSteady:
		return 20 * time.Second
	case haproxy.ProfileWide:
		return 40 * time.Second
	}
	return 10 * time.Second
}

// EndLost ends sessions with what is lost: with data nodes that serve nobody, and
// with clients whose hosts are gone. Those would keep their locks.
func (g *Keeper) EndLost(ctx context.Context) error {
	var silence unanswered
	for node.WaitTick(ctx, lostEvery) {
		err := g.endLost(ctx)
		if count, cerr := host.TCPStallCount(); cerr != nil || silence.worthALook(count, goneAfter(g.n.World().Settings.Profile), time.Now()) {
			err = errors.Join(err, g.endGone(ctx))
		}
		if ctx.Err() == nil {
			g.n.Problem(api.CodeSessionCleanup, err)
		}
	}
	return nil
}

// unanswered follows what the kernel has to send again, to whomever. To look through all
// sessions costs it more than all else here.
type unanswered struct {
	count       uint64
	rose, since time.Time // when count last rose, and when the sessions were last looked through
}

// worthALook says whether a session may be one whose other end has been gone for limit: data
// has then been sent again within that time. The pauses between two tries double, hence the
// threefold; it is looked as seldom as that in any case.
func (u *unanswered) worthALook(count uint64, limit time.Duration, now time.Time) bool {
	if count != u.count {
		u.count, u.rose = count, now
	}
	if now.Sub(u.rose) >= 3*limit && now.Sub(u.since) < 3*limit {
		return false
	}
	u.since = now
	return true
}

// endLost ends all of HAProxy's sessions with the nodes that serve nobody.
func (g *Keeper) endLost(ctx context.Context) error {
	stats, err := g.host.Programs.Runtime.ShowStat(ctx)
	if err != nil {
		return nil // it starts: there are none, or it will be asked again
	}
	lost := map[netip.AddrPort]bool{}
	var ports []kernel.Ends
	for _, m := range lostNodes(g.n.World().Members, stats, g.Gate.Status()) {
		lost[netip.AddrPortFrom(m.Addr.Unmap(), m.Ports.Postgres)] = true
		ports = append(ports, kernel.Ends{Remote: m.Ports.Postgres})
	}
	if len(lost) == 0 {
		return nil
	}
	ended, err := g.Kernel.EndWhere(ctx, ports, func(s kernel.Session) bool {
		return lost[s.Remote] && s.UID == g.host.Owners.HAProxy.UID
	})
	if ended > 0 {
		g.n.Log.Info("sessions with lost nodes ended", "sessions", ended)
	}
	if err != nil {
		return fmt.Errorf("end sessions with lost nodes: %w", err)
	}
	return nil
}

// lostNodes are the data nodes that are neither the gate's owner nor, by HAProxy's
// checks, a replica: no session with them can be of use. The owner's go on, whatever
// the checks say. There are none while this node cannot know who the owner is: the
// next one is no replica either.
func lostNodes(members []cluster.Member, stats []haproxy.ServerStat, s gate.Status) []cluster.Member {
	if !informed(s) {
		return nil
	}
	down := map[string]bool{}
	for _, srv := range stats {
		down[srv.Server] = down[srv.Server] || srv.Backend == haproxy.BackendReadOnly && !srv.Up
	}
	var lost []cluster.Member
	for _, m := range members {
		if m.Role == cluster.RoleData && m.Name != s.Owner && down[m.Name] {
			lost = append(lost, m)
		}
	}
	return lost
}

// endGone ends the sessions of PostgreSQL and of HAProxy whose other end answers no
// more, though there is something to send.
func (g *Keeper) endGone(ctx context.Context) error {
	w := g.n.World()
	p := g.n.Config.Ports
	ports := []kernel.Ends{{Local: p.ReadWrite}, {Local: p.ReadOnly}, {Local: p.Postgres}}
	if port := w.Settings.DirectPort; port != 0 {
		ports = append(ports, kernel.Ends{Local: port})
	}
	seen := map[uint16]bool{}
	for _, m := range w.Members {
		if m.Role == cluster.RoleData && !seen[m.Ports.Postgres] {
			seen[m.Ports.Postgres] = true
			ports = append(ports, kernel.Ends{Remote: m.Ports.Postgres})
		}
	}
	limit := goneAfter(w.Settings.Profile)
	ended, err := g.Kernel.EndWhere(ctx, ports, func(s kernel.Session) bool { return s.Gone(limit) })
	if ended > 0 {
		g.n.Log.Info("sessions ended whose other end answers no more", "sessions", ended, "for", limit)
	}
	if err != nil {
		return fmt.Errorf("end sessions whose other end is gone: %w", err)
	}
	return nil
}

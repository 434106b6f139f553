package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"pgha/api"
	"pgha/internal/base/netpath"
	"pgha/internal/base/schedule"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/haproxy"
)

// HAProxy's checks go to Patroni, so they miss a broken path to PostgreSQL's port. A permanent check of that port would start a
// backend, and write to the audit log, every few seconds. The daemon therefore probes it only after a sign of trouble.

const primaryPathInterval = haproxy.UnreachableTTL / 3

// primaryPath is what a node knows of its path to the primary on another node.
type primaryPath struct {
	primary       string
	connectErrors uint64    // HAProxy's count
	failingSince  time.Time // zero unless the last probe failed
}

// needsProbe records HAProxy's statistics for the primary, which are zero if there is none, and reports whether there is a sign of
// trouble. inContact says that replication and the API work. That alone proves nothing: a stateful firewall spares open connections.
func (p *primaryPath) needsProbe(server haproxy.ServerStat, inContact bool) bool {
	if server.Server != p.primary {
		*p = primaryPath{primary: server.Server}
	}
	clientsFailed := server.ConnectErrors != p.connectErrors
	p.connectErrors = server.ConnectErrors
	return p.primary != "" && (clientsFailed || !inContact || !p.failingSince.IsZero())
}

// record notes the result of a probe, nil if none was needed, and returns for how long all probes have failed.
func (p *primaryPath) record(fault error, at time.Time) time.Duration {
	if fault == nil {
		p.failingSince = time.Time{}
		return 0
	}
	if p.failingSince.IsZero() {
		p.failingSince = at
	}
	return at.Sub(p.failingSince)
}

// primaryPathJob takes the node out of a load balancer's pool while it cannot reach the primary for longer than a failover takes.
func (k *Keeper) primaryPathJob() schedule.Job {
	var path primaryPath
	marked := false // HAProxy was told that the primary is unreachable
	run := func(ctx context.Context) error {
		var fault error
		primary, server := k.findRoutedPrimary(ctx)
		inContact := k.deps.Watcher.Latest().Streaming && k.n.Peers.PathFault(primary.Name, nil) == ""
		if path.needsProbe(server, inContact) {
			fault = probePrimary(ctx, primary)
		}
		proxy := k.deps.Programs.Runtime
		if path.record(fault, time.Now()) >= haproxy.Grace(k.n.World().Settings.Profile) {
			fault = errors.Join(fault, proxy.MarkUnreachable(ctx, primary.Name))
			k.n.RecordCondition(api.Condition{Code: api.CodePrimaryPath, Remedy: "pgha doctor"}, fault)
			marked = true
		} else if marked {
			_ = proxy.ClearUnreachable(ctx) // the mark also expires
			k.n.Problem(api.CodePrimaryPath, nil)
			marked = false
		}
		return nil
	}
	return schedule.Job{Name: "check the path to the primary", Every: primaryPathInterval, WaitFirst: true, Run: run}
}

// findRoutedPrimary returns the other node to which HAProxy sends writers, and which should admit them. Both results may be zero.
func (k *Keeper) findRoutedPrimary(ctx context.Context) (cluster.Member, haproxy.ServerStat) {
	s := k.Status()
	owner, err := k.n.Member(s.Owner)
	if err != nil || !shouldOtherNodeServe(k.n.Config.Name, s, k.n.World()) {
		return cluster.Member{}, haproxy.ServerStat{}
	}
	stats, _ := k.deps.Programs.Runtime.ShowStat(ctx) // without HAProxy, /lb fails anyway
	for _, server := range stats {
		if server.Backend == haproxy.BackendReadWrite && server.Server == owner.Name && server.Up {
			return owner, server
		}
	}
	return cluster.Member{}, haproxy.ServerStat{}
}

// shouldOtherNodeServe reports whether a node other than self has opened the gate, and no operation holds its clients.
func shouldOtherNodeServe(self string, s gate.Status, w node.World) bool {
	return s.Owner != self && s.State == gate.Open && !w.ClientsHeld()
}

// probePrimary checks that PostgreSQL's port accepts a connection, and that large packets arrive. It sends those to the API's port,
// because PostgreSQL would log them as an error.
func probePrimary(ctx context.Context, m cluster.Member) error {
	const effect = "clients of this node cannot reach the primary "
	if netpath.Connect(ctx, netip.AddrPortFrom(m.Addr, m.Ports.Postgres).String()) != netpath.Open {
		return fmt.Errorf(effect+"%s on TCP port %d", m.Name, m.Ports.Postgres)
	}
	if netpath.Probe(ctx, m.APIAddr()) == netpath.DropsLarge {
		return errors.New(effect + m.Name + api.Paren(api.LargePacketsLost))
	}
	return nil
}

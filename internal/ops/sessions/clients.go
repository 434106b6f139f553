package sessions

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/host/logs"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/pg/activity"
	"pgha/internal/pg/haproxy"
)

// clientsTask returns the addresses of the clients that use a node's HAProxy or pooler, by the address and port that PostgreSQL sees.
var clientsTask = node.Task[node.None, map[string]string]{Name: "client-addresses", Timeout: 1500 * time.Millisecond}

// listClients implements clientsTask.
func listClients(ctx context.Context, self netip.Addr, local *programs.Manager) (map[string]string, error) {
	links, _ := local.PoolerConsole().Links(ctx) // the pooler may be off
	routes, err := local.HAProxyMaster().Routes(ctx)
	clients := map[string]string{}
	for port, peer := range links { // with the bypass, PostgreSQL sees the pooler's own port
		clients[self.String()+":"+port] = pooledClient(peer, routes)
	}
	for source, route := range routes {
		clients[source] = route.Address
		if route.FromPooler {
			clients[source] = pooledClient(links[route.Port], routes)
		}
	}
	return clients, err
}

// pooledClient returns the client behind a peer of the pooler, which is HAProxy or the client itself. An idle connection has no peer.
func pooledClient(peer string, routes map[string]haproxy.Route) string {
	if client, err := netip.ParseAddrPort(peer); err == nil && !client.Addr().IsLoopback() {
		return client.Addr().String()
	}
	return cmp.Or(routes[peer].Address, "pooler")
}

// resolveClients replaces the addresses of data nodes with those of the clients behind them. A node that does not answer keeps its own.
func resolveClients(ctx context.Context, n *node.Node, sessions []activity.Session) {
	proxies := slices.DeleteFunc(slices.Clone(n.World().Members), func(m cluster.Member) bool {
		return !slices.ContainsFunc(sessions, func(s activity.Session) bool { return !s.Internal && s.Client == m.Addr.String() })
	})
	for _, answer := range clientsTask.RunOnMembers(ctx, n, proxies, node.None{}) {
		for i, s := range sessions {
			sessions[i].Client = cmp.Or(answer.Value[s.Source], s.Client)
		}
	}
}

// recordPsql writes a use of pgha psql to the log.
func recordPsql(n *node.Node, in api.PsqlRecord) {
	n.ComponentLog(logs.Audit).Info("on "+in.Target, logs.FieldEvent, "pgha psql", logs.FieldClient, in.Operator,
		logs.FieldUser, "postgres", logs.FieldDatabase, "")
}

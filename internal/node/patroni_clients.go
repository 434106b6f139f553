package node

import (
	"context"
	"crypto/tls"
	"net/netip"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// Patroni returns a client for the Patroni of m.
func (n *Node) Patroni(m cluster.Member) *patroni.Client {
	return n.PatroniAt(n.World(), m.Addr, m.Ports.Patroni)
}

// PatroniStatus queries the Patroni of m.
func (n *Node) PatroniStatus(ctx context.Context, m cluster.Member) (patroni.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return n.Patroni(m).Status(ctx)
}

// maxPatroniClients limits the client cache.
const maxPatroniClients = 100

// PatroniAt returns a Patroni client that authenticates as this node. Clients and their connections are cached.
func (n *Node) PatroniAt(w World, addr netip.Addr, port uint16) *patroni.Client {
	user, password := "", "" // reading needs the certificate only
	var former []string
	if w.Secrets != nil {
		user, password, former = cluster.PatroniRESTUser, w.Secrets.PatroniREST, w.Secrets.FormerPasswords()
	}
	url := "https://" + netip.AddrPortFrom(addr, port).String()
	// Changed passwords or CAs need a new client.
	key := [3]string{url, user, strings.Join(append(former, password), " ") + string(n.Certs.TrustPEM())}
	n.mu.Lock()
	defer n.mu.Unlock()
	c, ok := n.patroniClients[key]
	if !ok {
		if len(n.patroniClients) > maxPatroniClients { // mostly for obsolete passwords and CAs
			clear(n.patroniClients)
		}
		// Session resumption spares Patroni a full handshake for each new connection.
		tlsConfig := n.Certs.ClientConfig(nil)
		tlsConfig.ClientSessionCache = tls.NewLRUClientSessionCache(1)
		c = patroni.NewClient(url, tlsConfig, user, password, former...)
		n.patroniClients[key] = c
	}
	return c
}

// StatePatroniUnreachable is the PostgreSQL state reported while Patroni does not respond, for example while it loads renewed
// certificates.
const StatePatroniUnreachable = "patroni does not answer"

// PostgresReport returns PostgreSQL's state according to the Patroni at addr.
func (n *Node) PostgresReport(ctx context.Context, addr netip.Addr, port uint16) api.PostgresReport {
	timeout := time.Second
	for _, m := range n.World().Members {
		if m.Addr == addr && n.InOtherSite(m.Name) { // even if unreachable: Patroni may outlive its daemon
			timeout += SiteDelay
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	st, err := n.PatroniAt(n.World(), addr, port).Status(ctx)
	if err != nil {
		return api.PostgresReport{State: StatePatroniUnreachable}
	}
	r := api.PostgresReport{State: st.State, Timeline: st.Timeline, LSN: max(st.Location, st.ReceivedLocation),
		PendingRestart: st.PendingRestart, SystemID: st.SystemID}
	if patroni.IsRunningState(st.State) {
		r.Role = api.Replica
		if st.Role == patroni.RoleLeader {
			r.Role = api.Primary
		} else if st.ReplayedLocation > 0 && st.ReceivedLocation > st.ReplayedLocation {
			r.Unreplayed = st.ReceivedLocation - st.ReplayedLocation
		}
	}
	r.ReplayPaused = st.ReplayPaused
	return r
}

package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// Leadership holds Patroni's keys and the gate record from one linearizable transaction.
type Leadership struct {
	View   patroni.ClusterView
	Record gate.Record // the zero value when there is none
	Rev    int64       // etcd revision of Record
}

// Serving returns the node that may serve writes, or "". That node owns the open gate and holds Patroni's leader key.
func (l Leadership) Serving() string {
	if l.Record.State == gate.Open && l.View.Leader == l.Record.Owner {
		return l.Record.Owner
	}
	return ""
}

// Commits returns where the acknowledged commits are.
func (l Leadership) Commits() gate.Commits {
	return gate.NewCommits(l.Record, gateSync(l.View.Sync), !l.View.Synchronous())
}

// Leadership returns the current leadership from a quorum read.
func (n *Node) Leadership(ctx context.Context) (Leadership, error) {
	var l Leadership
	c, err := n.Etcd()
	if err != nil {
		return l, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	r, err := c.Txn(ctx).Then(clientv3.OpGet(n.GateKey()), clientv3.OpGet(patroni.Prefix(n.Config.Cluster), clientv3.WithPrefix())).Commit()
	if err != nil {
		return l, fmt.Errorf("read the current primary: %w", err)
	}
	for _, kv := range r.Responses[0].GetResponseRange().Kvs {
		l.Record, err = gate.ParseRecord(kv.Value)
		if err != nil {
			return l, err
		}
		l.Rev = kv.ModRevision
	}
	l.View, err = n.ParsePatroniView(r.Responses[1].GetResponseRange().Kvs)
	return l, err
}

// ParsePatroniView parses Patroni's keys as etcd returns them.
func (n *Node) ParsePatroniView(keys []*mvccpb.KeyValue) (patroni.ClusterView, error) {
	kvs := make([]patroni.KV, 0, len(keys))
	for _, kv := range keys {
		kvs = append(kvs, patroni.KV{Key: string(kv.Key), Value: kv.Value, ModRevision: kv.ModRevision, Lease: kv.Lease})
	}
	return patroni.ParseView(n.Config.Cluster, kvs)
}

// gateOpenTimeout bounds the wait for the holder of Patroni's leader key to open its gate.
const gateOpenTimeout = 5 * time.Second

// StableLeadership is like [Node.Leadership] but waits briefly for a new leader to open its gate, so that an operation requested
// just before is not refused.
func (n *Node) StableLeadership(ctx context.Context) (Leadership, error) {
	for start := time.Now(); ; {
		l, err := n.Leadership(ctx)
		if err != nil || l.Serving() != "" || l.View.Leader == "" ||
			time.Since(start) > gateOpenTimeout || !poll.Sleep(ctx, 100*time.Millisecond) {
			return l, err
		}
	}
}

// Member returns the named member.
func (n *Node) Member(name string) (cluster.Member, error) {
	return FindMember(n.World().Members, name)
}

// FindMember returns the named member, or an error if there is none.
func FindMember(members []cluster.Member, name string) (cluster.Member, error) {
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Name == name })
	if i < 0 {
		return cluster.Member{}, cluster.Errorf(cluster.CodeNoMember, "the cluster has no member %q", name)
	}
	return members[i], nil
}

// MemberNames returns the names of members.
func MemberNames(members []cluster.Member) (names []string) {
	for _, m := range members {
		names = append(names, m.Name)
	}
	return names
}

// UnknownNodeError returns the refusal for a name that is not in known.
func UnknownNodeError(name string, known []string) error {
	return cluster.Errorf(cluster.CodeBadRequest, "there is no node %q: the cluster has %s", name, strings.Join(known, ", "))
}

// Patroni returns a client for the Patroni of m.
func (n *Node) Patroni(m cluster.Member) *patroni.Client {
	return n.PatroniAt(n.World(), m.Addr, m.Ports.Patroni)
}

// FetchReport returns the current report of m, which may be this node.
func (n *Node) FetchReport(ctx context.Context, m cluster.Member) (api.Report, error) {
	if m.Name == n.Config.Name {
		return n.Report(ctx), nil
	}
	var r api.Report
	ctx, cancel := context.WithTimeout(ctx, 2*PeerTimeout)
	defer cancel()
	err := n.Peers.Call(ctx, http.MethodGet, m.APIAddr(), api.PathNode, nil, &r)
	return r, err
}

// PatroniStatus queries the Patroni of m.
func (n *Node) PatroniStatus(ctx context.Context, m cluster.Member) (patroni.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return n.Patroni(m).Status(ctx)
}

// RequireDataNode returns an error that lists the data nodes if this node is a witness.
func (n *Node) RequireDataNode(reason string) error {
	if n.Config.Role == cluster.RoleData {
		return nil
	}
	return cluster.Errorf(cluster.CodeBadRequest, "a witness %s: run it on %s", reason, api.OrList(n.DataNodes()))
}

// DataNodes returns the names of the data nodes.
func (n *Node) DataNodes() []string {
	var out []string
	for _, m := range n.World().Members {
		if m.Role == cluster.RoleData {
			out = append(out, m.Name)
		}
	}
	return out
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
		// Each request uses a new connection; session resumption avoids a full handshake.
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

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

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// Leadership is who has it, as one linearizable transaction shows it.
type Leadership struct {
	View   patroni.ClusterView
	Record gate.Record // the zero value when there is none
	Rev    int64       // of the record
}

// Serving is the node that may serve writes, "" for none: it owns the gate, has
// it open, and holds Patroni's leader key.
func (l Leadership) Serving() string {
	if l.Record.State == gate.Open && l.View.Leader == l.Record.Owner {
		return l.Record.Owner
	}
	return ""
}

// Leadership reads who leads, with a quorum.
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
		return l, fmt.Errorf("read who leads: %w", err)
	}
	for _, kv := range r.Responses[0].GetResponseRange().Kvs {
		if l.Record, err = gate.ParseRecord(kv.Value); err != nil {
			return l, err
		}
		l.Rev = kv.ModRevision
	}
	var kvs []patroni.KV
	for _, kv := range r.Responses[1].GetResponseRange().Kvs {
		kvs = append(kvs, patroni.KV{Key: string(kv.Key), Value: kv.Value, ModRevision: kv.ModRevision, Lease: kv.Lease})
	}
	l.View, err = patroni.ParseView(n.Config.Cluster, kvs)
	return l, err
}

// settles is for how long one that has Patroni's leader key may yet have to open its gate.
const settles = 5 * time.Second

// Settled is [Node.Leadership] once nobody is just about to serve. An operation that was
// asked for in the moment before the gate opens need not be refused.
func (n *Node) Settled(ctx context.Context) (Leadership, error) {
	for began := time.Now(); ; {
		l, err := n.Leadership(ctx)
		if err != nil || l.Serving() != "" || l.View.Leader == "" || time.Since(began) > settles || !Sleep(ctx, 100*time.Millisecond) {
			return l, err
		}
	}
}

// Member returns a member of the roster.
func (n *Node) Member(name string) (cluster.Member, error) {
	return FindMember(n.World().Members, name)
}

// FindMember returns the member of that name, or says that there is none.
func FindMember(members []cluster.Member, name string) (cluster.Member, error) {
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Name == name })
	if i < 0 {
		return cluster.Member{}, cluster.Refusal(cluster.CodeNoMember, "the cluster has no member %q", name)
	}
	return members[i], nil
}

// Names are those of members.
func Names(members []cluster.Member) (names []string) {
	for _, m := range members {
		names = append(names, m.Name)
	}
	return names
}

// UnknownNode refuses a name that is none of the known ones.
func UnknownNode(name string, known []string) error {
	return cluster.Refusal(cluster.CodeBadRequest, "there is no node %q: the cluster has %s", name, strings.Join(known, ", "))
}

// Patroni speaks to the Patroni of a member.
func (n *Node) Patroni(m cluster.Member) *patroni.Client {
	return n.PatroniAt(n.World(), m.Addr, m.Ports.Patroni)
}

// ReportOf asks a member, which may be this node, for its report.
func (n *Node) ReportOf(ctx context.Context, m cluster.Member) (api.Report, error) {
	if m.Name == n.Config.Name {
		return n.Report(ctx), nil
	}
	var r api.Report
	ctx, cancel := context.WithTimeout(ctx, 2*AskTimeout)
	defer cancel()
	return r, n.Peers.Call(ctx, http.MethodGet, m.APIAddr(), api.PathNode, nil, &r)
}

// PatroniStatus asks the Patroni of a member.
func (n *Node) PatroniStatus(ctx context.Context, m cluster.Member) (patroni.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return n.Patroni(m).Status(ctx)
}

// NotOnWitness refuses, on a witness, what only a data node can do, naming those.
func (n *Node) NotOnWitness(why string) error {
	if n.Config.Role == cluster.RoleData {
		return nil
	}
	return cluster.Refusal(cluster.CodeBadRequest, "a witness %s: run it on %s", why, api.OrList(n.DataNodes()))
}

// DataNodes names the data nodes of the roster.
func (n *Node) DataNodes() []string {
	var out []string
	for _, m := range n.World().Members {
		if m.Role == cluster.RoleData {
			out = append(out, m.Name)
		}
	}
	return out
}

// maxRestClients is how many clients of Patroni's API are kept.
const maxRestClients = 100

// PatroniAt speaks to a member's Patroni as this node. Clients are kept, and
// with them their connections.
func (n *Node) PatroniAt(w World, addr netip.Addr, port uint16) *patroni.Client {
	user, password := "", "" // reading needs the certificate only
	var former []string
	if w.Secrets != nil {
		user, password, former = cluster.PatroniRESTUser, w.Secrets.PatroniREST, w.Secrets.FormerPasswords()
	}
	url := "https://" + netip.AddrPortFrom(addr, port).String()
	// Another client for other passwords and other CAs.
	key := [3]string{url, user, strings.Join(append(former, password), " ") + string(n.Certs.Trust())}
	n.mu.Lock()
	defer n.mu.Unlock()
	c, ok := n.rest[key]
	if !ok {
		if len(n.rest) > maxRestClients { // of passwords and CAs that are no more
			clear(n.rest)
		}
		// There is a connection for each question, and so at least no full handshake.
		tlsConfig := n.Certs.ClientConfig(nil)
		tlsConfig.ClientSessionCache = tls.NewLRUClientSessionCache(1)
		c = patroni.NewClient(url, tlsConfig, user, password, former...)
		n.rest[key] = c
	}
	return c
}

// NoPatroni is the state of a PostgreSQL whose Patroni does not answer, as while
// it takes over renewed certificates.
const NoPatroni = "patroni does not answer"

// PostgresReport asks the Patroni at an address.
func (n *Node) PostgresReport(ctx context.Context, addr netip.Addr, port uint16) api.PostgresReport {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	st, err := n.PatroniAt(n.World(), addr, port).Status(ctx)
	if err != nil {
		return api.PostgresReport{State: NoPatroni}
	}
	r := api.PostgresReport{State: st.State, Timeline: st.Timeline, LSN: max(st.Location, st.ReceivedLocation), PendingRestart: st.PendingRestart, SystemID: st.SystemID}
	if patroni.Running(st.State) {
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

package install

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// Discovery forms one cluster from the hosts listed in a shared cluster file.
type Discovery struct {
	File config.ClusterFile
	Self config.PlannedNode
	// DataSecret and WitnessSecret are the shared join secrets. A host has only the secrets that its role needs.
	DataSecret, WitnessSecret *cluster.SharedSecret
	// JoinInterrupted means that this host may already be in the member list from an unfinished join.
	JoinInterrupted bool
}

// Action is a host's next step in discovery.
type Action int

// Discovery actions.
const (
	ActionWait          Action = iota // probe again
	ActionBootstrap                   // make this host the first node
	ActionJoin                        // join the existing cluster
	ActionRefuse                      // this host is a member but has lost its state
	ActionRefuseForeign               // listed hosts belong to another cluster
)

// hostState is the state of another host in the cluster file.
type hostState int

const (
	hostUnreachable hostState = iota
	hostWaiting               // not a member yet, like this host
	hostOtherPlan             // waiting, with a different host list
	hostOtherSecret           // waiting, with a different secret
	hostMember                // in a cluster that knows the secret
	hostUnverified            // in an unverified cluster, or an unknown service
)

type probeResult struct {
	node  config.PlannedNode
	state hostState
	// clusterID and cluster are set for a member. registeredAs is the node with this host's address in that cluster.
	clusterID, cluster, registeredAs string
	canSign                          bool
	reason                           string // human-readable
}

// observation is the complete input of decideAction.
type observation struct {
	cluster         string // cluster name in the file
	isBootstrapNode bool   // this host is the first data node of the file
	joinInterrupted bool
	others          []probeResult
}

// decideAction is the complete discovery policy. A second cluster would take the clients of a live cluster, so a host bootstraps
// only if all other data nodes confirm that they have none and no responding host can be a member. An unreachable data node may
// hold a cluster alone, because it blocks removed hosts.
func decideAction(o observation) (Action, string) {
	names := map[hostState][]string{}
	clusters := map[string]string{} // cluster ID to one of its hosts
	for _, h := range o.others {
		names[h.state] = append(names[h.state], h.node.Name)
		if h.clusterID == "" {
			continue
		}
		clusters[h.clusterID] = h.node.Name
		if h.cluster != o.cluster {
			return ActionRefuseForeign, fmt.Sprintf("%s is a node of cluster %s, but the file describes cluster %s: "+
				"remove the host from the file, or run pgha reset there",
				h.node.Name, h.cluster, o.cluster)
		}
	}
	if len(clusters) > 1 {
		var hosts []string
		for _, host := range clusters {
			hosts = append(hosts, host)
		}
		slices.Sort(hosts)
		return ActionRefuseForeign, fmt.Sprintf("%s belong to different clusters: remove the other cluster's hosts from the file, "+
			"or run pgha reset there",
			strings.Join(hosts, " and "))
	}
	for _, h := range o.others {
		if h.registeredAs != "" && !o.joinInterrupted {
			signer := h.node.Name
			for _, d := range o.others {
				if d.canSign {
					signer = d.node.Name
					break
				}
			}
			return ActionRefuse, fmt.Sprintf("cluster %s already lists this host as node %s, but the node's data is missing: "+
				"the host was rebuilt. On %s: pgha member replace %s, then run pgha join here with the token that it prints",
				h.cluster, h.registeredAs, signer, h.registeredAs)
		}
	}
	if len(names[hostMember]) > 0 {
		return ActionJoin, "there is a cluster: " + strings.Join(names[hostMember], " and ") + " is a member"
	}
	for _, h := range o.others {
		if h.state == hostUnverified || h.state == hostOtherPlan || h.state == hostOtherSecret {
			return ActionWait, h.reason
		}
	}
	switch {
	case !o.isBootstrapNode:
		return ActionWait, "the first data node creates the cluster"
	case o.joinInterrupted:
		return ActionWait, "a join of this host was interrupted, and its cluster does not answer"
	case len(names[hostWaiting]) == 0:
		return ActionWait, "no other host is waiting yet"
	case slices.ContainsFunc(o.others, func(h probeResult) bool { return h.state == hostUnreachable && h.node.Role == cluster.RoleData }):
		return ActionWait, "a data node that does not answer may hold the cluster"
	}
	return ActionBootstrap, "no host holds a cluster; also waiting: " + strings.Join(names[hostWaiting], " and ")
}

const probeTimeout = 15 * time.Second

// Probe queries all other hosts in the file and returns this host's next action. For [ActionJoin], members holds the addresses to
// join through.
func (d Discovery) Probe(ctx context.Context) (action Action, reason string, members []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	o := observation{cluster: d.File.Cluster, isBootstrapNode: d.File.BootstrapNode() == d.Self, joinInterrupted: d.JoinInterrupted}
	for _, n := range d.File.Nodes {
		if n != d.Self {
			o.others = append(o.others, probeResult{node: n})
		}
	}
	var wg sync.WaitGroup
	for i := range o.others {
		wg.Go(func() { o.others[i] = d.probeHost(ctx, o.others[i].node) })
	}
	wg.Wait()
	for _, h := range o.others {
		if h.state == hostMember {
			members = append(members, apiAddr(h.node.Address))
		}
	}
	action, reason = decideAction(o)
	if action == ActionWait {
		reason += d.describeUnreachable(o)
	}
	return action, reason, members
}

func (d Discovery) describeUnreachable(o observation) string {
	var names []string
	for _, h := range o.others {
		if h.state == hostUnreachable {
			names = append(names, fmt.Sprintf("%s (%s)", h.node.Name, h.node.Address))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; no answer from " + strings.Join(names, " and ")
}

func apiAddr(a netip.Addr) string {
	return netip.AddrPortFrom(a, cluster.DefaultPorts().API).String()
}

// SecretFor returns the secret that this host shares with nodes of the given role.
func (d Discovery) SecretFor(role cluster.NodeRole) *cluster.SharedSecret {
	if d.Self.Role == cluster.RoleWitness || role == cluster.RoleWitness {
		return d.WitnessSecret
	}
	return d.DataSecret
}

func (d Discovery) probeHost(ctx context.Context, n config.PlannedNode) probeResult {
	var connected atomic.Bool
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := host.DialPreferring(d.Self.Address)(ctx, network, addr)
		if err == nil {
			connected.Store(true)
		}
		return conn, err
	}
	h := probeResult{node: n}
	resp, err := d.SecretFor(n.Role).Probe(ctx, apiAddr(n.Address), cluster.JoinOptions{Dial: dial})
	if err != nil {
		h.state, h.reason = hostUnreachable, err.Error()
		if connected.Load() {
			h.state, h.reason =
				hostUnverified, fmt.Sprintf("%s (%s) has not yet reported whether it holds a cluster: %s", n.Name, n.Address, err)
		}
		return h
	}
	h.cluster, h.clusterID = resp.ClusterName, resp.ClusterID
	h.registeredAs, h.canSign = resp.CallerName, resp.CanSign
	verified := resp.Verified
	switch {
	case verified != nil && verified.ClusterID != "":
		h.state = hostMember
	case verified != nil && verified.Node == n.Name && verified.Plan == d.File.Topology():
		h.state = hostWaiting
	case verified != nil:
		h.state, h.reason = hostOtherPlan, fmt.Sprintf("%s has a different list of hosts: use the same file on all hosts", n.Name)
	case resp.Waiting:
		h.state, h.reason = hostOtherSecret, fmt.Sprintf("%s is waiting with a different secret: use the same secret on all hosts", n.Name)
	default:
		h.state, h.reason = hostUnverified, fmt.Sprintf("%s is a member of cluster %s, where the secret is not yet valid or has expired; for an established cluster, run pgha token create there",
			n.Name, resp.ClusterName)
	}
	return h
}

// Announce answers other hosts' probes with "waiting" until the returned server is closed.
func (d Discovery) Announce() (*cluster.WaitingServer, error) {
	l, err := net.Listen("tcp", apiAddr(d.Self.Address))
	if err != nil {
		return nil, fmt.Errorf("answer the other hosts: %w", err)
	}
	w := &cluster.WaitingServer{Node: d.Self.Name, Plan: d.File.Topology(), Version: api.Version}
	for _, s := range []*cluster.SharedSecret{d.DataSecret, d.WitnessSecret} {
		if s != nil {
			w.Secrets = append(w.Secrets, *s)
		}
	}
	if err := w.Start(l); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return w, nil
}

// SecretFiles returns the paths of the secrets, which are next to the cluster file.
func SecretFiles(file string) (data, witness string) {
	dir := filepath.Dir(file)
	return filepath.Join(dir, "join.secret"), filepath.Join(dir, "witness.secret")
}

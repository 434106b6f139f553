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
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// Gathering is how the hosts of a file that all of them have become one cluster.
type Gathering struct {
	File config.ClusterFile
	Self config.PlannedNode
	// Joins and Votes are the secrets of data nodes and of witnesses; a host has those that
	// are for it.
	Joins, Votes *cluster.SharedSecret
	// Unfinished says that a join of this host was interrupted: the roster may have it.
	Unfinished bool
}

// Next is what a host does about its cluster.
type Next int

// What can be next.
const (
	Wait    Next = iota // look again
	Begin               // make this host the first node
	Enter               // join the cluster that there is
	Refuse              // the cluster has this host already, and here is nothing of it
	Foreign             // hosts of the file are of another cluster
)

// standing is what another host of the file is.
type standing int

const (
	silent    standing = iota // nobody answers there
	waiting                   // no member yet, as this host
	elsewhere                 // it waits for a cluster with other hosts
	stranger                  // it waits, and has another secret
	member                    // of a cluster that knows the secret
	unproven                  // of a cluster, or something else that answers
)

// seenHost is another host of the file as it was seen.
type seenHost struct {
	node config.PlannedNode
	is   standing
	// clusterID and cluster are of a member. you is who has this host's address there.
	clusterID, cluster, you string
	signs                   bool
	why                     string // what it has said, for people
}

// observation is all that the decision rests on.
type observation struct {
	cluster    string // its name in the file
	founder    bool   // this host is the first data node of the file
	unfinished bool
	others     []seenHost
}

// decideNext is the whole policy. A second cluster beside one that lives would take its
// clients: so a host begins one only if all other data nodes say that they hold none, and
// nobody who answers can be of one. A data node that is silent may hold one alone: it lets
// in nobody who was taken out of it.
func decideNext(o observation) (Next, string) {
	names := map[standing][]string{}
	clusters := map[string]string{} // id to a host of it
	for _, h := range o.others {
		names[h.is] = append(names[h.is], h.node.Name)
		if h.clusterID == "" {
			continue
		}
		if clusters[h.clusterID] = h.node.Name; h.cluster != o.cluster {
			return Foreign, fmt.Sprintf("%s is a node of cluster %s, and the file is of cluster %s: take it out of the file, or pgha reset there", h.node.Name, h.cluster, o.cluster)
		}
	}
	if len(clusters) > 1 {
		var of []string
		for _, host := range clusters {
			of = append(of, host)
		}
		slices.Sort(of)
		return Foreign, fmt.Sprintf("%s are of different clusters: take the hosts of the other cluster out of the file, or pgha reset there", strings.Join(of, " and "))
	}
	for _, h := range o.others {
		if h.you != "" && !o.unfinished {
			on := h.node.Name
			for _, d := range o.others {
				if d.signs {
					on = d.node.Name
					break
				}
			}
			return Refuse, fmt.Sprintf("cluster %s has this host as its node %s already, and nothing of it is here: the machine was made again. On %s: pgha member replace %s, then here pgha join with the token that it prints", h.cluster, h.you, on, h.you)
		}
	}
	if len(names[member]) > 0 {
		return Enter, "there is a cluster: " + strings.Join(names[member], " and ") + " is a member"
	}
	for _, h := range o.others {
		if h.is == unproven || h.is == elsewhere || h.is == stranger {
			return Wait, h.why
		}
	}
	switch {
	case !o.founder:
		return Wait, "the first data node begins the cluster"
	case o.unfinished:
		return Wait, "a join of this host was interrupted, and its cluster does not answer"
	case len(names[waiting]) == 0:
		return Wait, "no other host waits yet"
	case slices.ContainsFunc(o.others, func(h seenHost) bool { return h.is == silent && h.node.Role == cluster.RoleData }):
		return Wait, "a data node that does not answer may hold the cluster"
	}
	return Begin, "no host holds a cluster; waiting for one too: " + strings.Join(names[waiting], " and ")
}

// lookTimeout bounds a look at the other hosts.
const lookTimeout = 15 * time.Second

// Look asks all other hosts of the file who they are, and says what is next for this one.
// members are the addresses of those that can take it in, for [Enter].
func (g Gathering) Look(ctx context.Context) (next Next, why string, members []string) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	o := observation{cluster: g.File.Cluster, founder: g.File.BootstrapNode() == g.Self, unfinished: g.Unfinished}
	for _, n := range g.File.Nodes {
		if n != g.Self {
			o.others = append(o.others, seenHost{node: n})
		}
	}
	var all sync.WaitGroup
	for i := range o.others {
		all.Go(func() { o.others[i] = g.ask(ctx, o.others[i].node) })
	}
	all.Wait()
	for _, h := range o.others {
		if h.is == member {
			members = append(members, apiAddr(h.node.Address))
		}
	}
	next, why = decideNext(o)
	if next == Wait {
		why += g.quiet(o)
	}
	return next, why, members
}

// quiet names the hosts that do not answer.
func (g Gathering) quiet(o observation) string {
	var names []string
	for _, h := range o.others {
		if h.is == silent {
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

// SecretFor is the secret that this host shares with a node of a role.
func (g Gathering) SecretFor(role cluster.NodeRole) *cluster.SharedSecret {
	if g.Self.Role == cluster.RoleWitness || role == cluster.RoleWitness {
		return g.Votes
	}
	return g.Joins
}

// ask looks at one host.
func (g Gathering) ask(ctx context.Context, n config.PlannedNode) seenHost {
	var there atomic.Bool // something listens
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, addr)
		if err == nil {
			there.Store(true)
		}
		return conn, err
	}
	h := seenHost{node: n}
	seen, err := g.SecretFor(n.Role).Probe(ctx, apiAddr(n.Address), cluster.JoinOptions{Dial: dial})
	if err != nil {
		if h.is, h.why = silent, err.Error(); there.Load() {
			h.is, h.why = unproven, fmt.Sprintf("%s (%s) cannot say yet whether it holds a cluster: %s", n.Name, n.Address, err)
		}
		return h
	}
	h.cluster, h.clusterID, h.you, h.signs = seen.ClusterName, seen.ClusterID, seen.CallerName, seen.CanSign
	said := seen.Verified
	switch {
	case said != nil && said.ClusterID != "":
		h.is = member
	case said != nil && said.Node == n.Name && said.Plan == g.File.Topology():
		h.is = waiting
	case said != nil:
		h.is, h.why = elsewhere, fmt.Sprintf("%s has another list of hosts: give all of them the same file", n.Name)
	case seen.Waiting:
		h.is, h.why = stranger, fmt.Sprintf("%s waits too, and has another secret: give all hosts the same", n.Name)
	default:
		h.is, h.why = unproven, fmt.Sprintf("%s is a member of cluster %s, which does not know the secret yet, or not any more; where it runs for long already: pgha token create there", n.Name, seen.ClusterName)
	}
	return h
}

// Answer has this host tell the others that it waits, until the answer is closed.
func (g Gathering) Answer() (*cluster.WaitingServer, error) {
	l, err := net.Listen("tcp", apiAddr(g.Self.Address))
	if err != nil {
		return nil, fmt.Errorf("answer the other hosts: %w", err)
	}
	w := &cluster.WaitingServer{Node: g.Self.Name, Plan: g.File.Topology(), Version: api.Version}
	for _, s := range []*cluster.SharedSecret{g.Joins, g.Votes} {
		if s != nil {
			w.Secrets = append(w.Secrets, *s)
		}
	}
	if err := w.Start(l); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return w, nil
}

// SecretFiles are where the secrets of a cluster's file lie: beside it.
func SecretFiles(file string) (joins, votes string) {
	dir := filepath.Dir(file)
	return filepath.Join(dir, "join.secret"), filepath.Join(dir, "witness.secret")
}

package node

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
)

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

package sidecopy

import (
	"context"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/switchover"
)

// Survey is the input for choosing the node that restores a copy.
type Survey struct {
	To        target.Target
	Leader    string // "" if there is none
	DataNodes []string
	Statuses  map[string]node.Result[Status]
}

// ReplicasFirst returns the data nodes in the order of preference: on a replica, a copy does not affect clients.
func (s Survey) ReplicasFirst() []string {
	names := slices.DeleteFunc(slices.Clone(s.DataNodes), func(name string) bool { return name == s.Leader })
	if slices.Contains(s.DataNodes, s.Leader) {
		names = append(names, s.Leader)
	}
	return names
}

// decideHost chooses the node for a side instance. A cluster has at most one, and a request for the same target reuses it.
func decideHost(s Survey) (name string, existing *api.Beside, err error) {
	for _, name := range s.DataNodes {
		b := s.Statuses[name].Value.Beside
		if b == nil {
			continue
		}
		// An instance of the latest state is outdated by now.
		if isReusable := b.To == s.To.String() && !s.To.IsLatest(); isReusable {
			return name, b, nil
		}
		return "", nil, errSideExists(*b)
	}
	var firstErr error
	for _, name := range s.ReplicasFirst() {
		err := s.Statuses[name].Err
		if err == nil {
			return name, nil, nil
		}
		if firstErr == nil {
			firstErr = message.NodeError(name, err)
		}
	}
	return "", nil, firstErr
}

// Host is the node chosen for a side instance.
type Host struct {
	Survey
	name     string
	existing *api.Beside // nil unless the node has that copy already
}

// ChooseHost queries the data nodes and applies [decideHost].
func ChooseHost(ctx context.Context, n *node.Node, req api.BesideRequest) (Host, error) {
	t, err := target.ParseRequest(n, req.To, req.Asked)
	if err != nil {
		return Host{}, err
	}
	c := Survey{To: t, DataNodes: n.DataNodes()}
	o, _, err := switchover.Observe(ctx, n)
	if err == nil {
		c.Leader = o.Leader // a side instance needs no leader
	}
	c.Statuses = InspectTask.RunOnAll(ctx, n, InspectRequest{new(t)})
	// A node in a remote site gets no new instance, but may have one from before a site move.
	c.DataNodes = slices.DeleteFunc(c.DataNodes, func(name string) bool {
		return n.World().IsPassive(name) && c.Statuses[name].Value.Beside == nil
	})
	name, existing, err := decideHost(c)
	return Host{c, name, existing}, err
}

// DescribeSource is the step of a plan that provides the restored copy.
func (h Host) DescribeSource() string {
	if h.existing != nil {
		return fmt.Sprintf("The temporary instance on %s is read and kept.", h.name)
	}
	return fmt.Sprintf("%s restores all databases into a temporary instance (%s).", h.name, message.Bytes(h.Statuses[h.name].Value.Size))
}

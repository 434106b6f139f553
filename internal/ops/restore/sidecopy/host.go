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

// decideHost chooses the node for a side instance. It prefers a replica, where the copy does not affect clients, to the primary.
// A cluster has at most one side instance, and a request for the same target reuses it.
func decideHost(c Survey) (name string, existing *api.Beside, err error) {
	for _, name := range c.DataNodes {
		b := c.Statuses[name].Value.Beside
		switch {
		case b == nil:
		case b.To == c.To.String() && !c.To.IsLatest(): // "latest" has moved on since
			return name, b, nil
		default:
			return "", nil, errSideExists(*b)
		}
	}
	var firstErr error
	for _, primary := range []bool{false, true} {
		for _, name := range c.DataNodes {
			if (name == c.Leader) != primary {
				continue
			}
			a := c.Statuses[name]
			if a.Err == nil {
				return name, nil, nil
			}
			if firstErr == nil {
				firstErr = message.NodeError(name, a.Err)
			}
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
	c.DataNodes = slices.DeleteFunc(c.DataNodes, func(name string) bool { // an instance may predate a site move
		return n.World().IsPassive(name) && c.Statuses[name].Value.Beside == nil
	})
	name, existing, err := decideHost(c)
	return Host{c, name, existing}, err
}

// DescribeSource is the step of a plan that provides the restored copy.
func (h Host) DescribeSource() string {
	if h.existing != nil {
		return fmt.Sprintf("The restored copy on %s is read and kept.", h.name)
	}
	return fmt.Sprintf("%s restores a temporary copy of all databases (%s).", h.name, message.Bytes(h.Statuses[h.name].Value.Size))
}

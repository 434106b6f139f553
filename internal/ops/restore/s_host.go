package restore

import (
	"context"
	"fmt"
	"slices"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
)

// hostSurvey is the input for choosing the node that restores a copy.
type hostSurvey struct {
	to        Target
	leader    string // "" if there is none
	dataNodes []string
	statuses  map[string]node.Result[SideStatus]
}

// decideHost chooses the node for a side instance. It prefers a replica, where the copy does not affect clients, to the primary.
// A cluster has at most one side instance, and a request for the same target reuses it.
func decideHost(c hostSurvey) (name string, existing *api.Beside, err error) {
	for _, name := range c.dataNodes {
		b := c.statuses[name].Value.Beside
		switch {
		case b == nil:
		case b.To == c.to.String() && !c.to.IsLatest(): // "latest" has moved on since
			return name, b, nil
		default:
			return "", nil, errSideExists(*b)
		}
	}
	var firstErr error
	for _, primary := range []bool{false, true} {
		for _, name := range c.dataNodes {
			if (name == c.leader) != primary {
				continue
			}
			a := c.statuses[name]
			if a.Err == nil {
				return name, nil, nil
			}
			if firstErr == nil {
				firstErr = wrapNodeError(name, a.Err)
			}
		}
	}
	return "", nil, firstErr
}

// sideHost is the node chosen for a side instance.
type sideHost struct {
	hostSurvey
	name     string
	existing *api.Beside // nil unless the node has that copy already
}

// chooseSideHost queries the data nodes and applies [decideHost].
func chooseSideHost(ctx context.Context, n *node.Node, req api.BesideRequest) (sideHost, error) {
	t, err := parseRequest(n, req.To, req.Asked)
	if err != nil {
		return sideHost{}, err
	}
	c := hostSurvey{to: t, dataNodes: n.DataNodes()}
	o, _, err := switchover.Observe(ctx, n)
	if err == nil {
		c.leader = o.Leader // a side instance needs no leader
	}
	c.statuses = InspectSideTask.RunOnAll(ctx, n, InspectRequest{new(t)})
	c.dataNodes = slices.DeleteFunc(c.dataNodes, func(name string) bool { // an instance may predate a site move
		return n.World().IsPassive(name) && c.statuses[name].Value.Beside == nil
	})
	name, existing, err := decideHost(c)
	return sideHost{c, name, existing}, err
}

// describeSource is the step of a plan that provides the restored copy.
func (h sideHost) describeSource() string {
	if h.existing != nil {
		return fmt.Sprintf("The restored copy on %s is read and kept.", h.name)
	}
	return fmt.Sprintf("%s restores a temporary copy of all databases (%s).", h.name, formatBytes(h.statuses[h.name].Value.Size))
}

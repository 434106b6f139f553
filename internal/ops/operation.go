package ops

import (
	"context"
	"encoding/json"

	"pgha/api"
	"pgha/internal/node"
)

// Needs is what has to hold before an operation begins.
type Needs int

const (
	// Lock keeps every other operation with a lock out of the cluster meanwhile.
	Lock Needs = 1 << iota
	// DataNode keeps it off witnesses.
	DataNode
	// Snapshot saves the cluster's state before.
	Snapshot
	// Commit marks an operation that changes the database for the operator. It is refused while strict mode makes writes wait.
	Commit
	// ReplicaOutage marks an operation that may leave the primary without a replica. In strict mode its plan warns of that.
	ReplicaOutage
)

// Operation is what an operator can ask for, with the types of the request and the result.
type Operation[In, Out any] struct {
	Name  string // in the path of the API
	Needs Needs
	// Plan says what Run would do, or refuses what it would refuse. It changes nothing.
	Plan func(ctx context.Context, n *node.Node, in In) (api.Plan, error)
	Run  func(ctx context.Context, n *node.Node, r *Run, in In) (Out, error)
}

// Spec is an operation among others: it reads its request itself.
type Spec struct {
	Name  string
	Needs Needs
	Plan  func(ctx context.Context, n *node.Node, req json.RawMessage) (api.Plan, error)
	Run   func(ctx context.Context, n *node.Node, r *Run, req json.RawMessage) (any, error)
}

// Spec makes the operation one among others.
func (o Operation[In, Out]) Spec() Spec {
	spec := Spec{Name: o.Name, Needs: o.Needs, Run: func(ctx context.Context, n *node.Node, r *Run, req json.RawMessage) (any, error) {
		var in In
		if err := node.Decode(req, &in); err != nil {
			return nil, err
		}
		return o.Run(ctx, n, r, in)
	}}
	if o.Plan != nil {
		spec.Plan = func(ctx context.Context, n *node.Node, req json.RawMessage) (api.Plan, error) {
			var in In
			if err := node.Decode(req, &in); err != nil {
				return api.Plan{}, err
			}
			p, err := o.Plan(ctx, n, in)
			if err != nil {
				return p, err
			}
			return warnOfStrict(p, o.Needs, n.World()), nil
		}
	}
	return spec
}

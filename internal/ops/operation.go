package ops

import (
	"context"
	"encoding/json"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

// Needs is the set of an operation's preconditions.
type Needs int

const (
	// Lock holds the cluster lock, which excludes other locking operations.
	Lock Needs = 1 << iota
	// DataNode refuses the operation on a witness.
	DataNode
	// Snapshot saves the cluster state first.
	Snapshot
	// Commit marks an operation that changes the database for the operator. It is refused while strict mode makes writes wait.
	Commit
	// ReplicaOutage marks an operation that may leave the primary without a replica. In strict mode its plan warns of that.
	ReplicaOutage
	// Urgent takes the cluster lock from an operation that is in a step of [Yielding].
	Urgent
	// Query marks an operation whose only effect is its answer. It has no record, and ends with its request.
	Query
)

// Spec is a type-erased [Operation] that decodes its own request.
type Spec struct {
	Name  string
	Needs Needs
	Plan  func(ctx context.Context, n *node.Node, req json.RawMessage) (api.Plan, error)
	Run   func(ctx context.Context, n *node.Node, r *Run, req json.RawMessage) (any, error)
	// Command, if set, returns the command line of a request. An equal request attaches to the running operation. See [Long].
	Command func(req json.RawMessage) string
	// Unfinished, if set, returns the work that is left, or nil. It only reads memory. See [Resumable].
	Unfinished func(resumePoint json.RawMessage) *Unfinished

	stallLimit time.Duration                    // see Quick and Patient
	requestID  func(req json.RawMessage) string // see Once
}

// Implement returns the Spec that serves op. The optional plan describes the steps of run, or returns the refusal that run
// would return; it must change nothing.
func Implement[In, Out any](op api.Op[In, Out], needs Needs,
	plan func(context.Context, *node.Node, In) (api.Plan, error), run func(context.Context, *node.Node, *Run, In) (Out, error),
) Spec {
	spec := Spec{Name: string(op), Needs: needs, Run: func(ctx context.Context, n *node.Node, r *Run, req json.RawMessage) (any, error) {
		var in In
		if err := node.Decode(req, &in); err != nil {
			return nil, err
		}
		return run(ctx, n, r, in)
	}}
	if plan != nil {
		spec.Plan = func(ctx context.Context, n *node.Node, req json.RawMessage) (api.Plan, error) {
			var in In
			if err := node.Decode(req, &in); err != nil {
				return api.Plan{}, err
			}
			p, err := plan(ctx, n, in)
			if err != nil {
				return p, err
			}
			return addStrictWarning(p, needs, n.World()), nil
		}
	}
	return spec
}

// RunUnattended runs op for the daemon itself and returns its last line. An error means that the operation did not start.
func RunUnattended[In, Out any](ctx context.Context, r *Runner, op api.Op[In, Out], in In, req api.OperationRequest,
) (end api.OperationLine, err error) {
	spec, err := r.Find(string(op))
	if err != nil {
		return end, err
	}
	req.Request, err = json.Marshal(in)
	if err != nil {
		return end, err
	}
	return r.Do(ctx, spec, req, func(api.OperationLine) {}), nil
}

// PlanNested returns the plan of op, for an operation that calls [RunNested].
func PlanNested[In, Out any](ctx context.Context, r *Runner, op api.Op[In, Out], in In) (api.Plan, error) {
	req, err := json.Marshal(in)
	if err != nil {
		return api.Plan{}, err
	}
	return r.specs[string(op)].Plan(ctx, r.n, req)
}

// RunNested runs op as a part of run, which must meet op's needs.
func RunNested[In, Out any](ctx context.Context, r *Runner, run *Run, op api.Op[In, Out], in In) error {
	req, err := json.Marshal(in)
	if err == nil {
		_, err = r.specs[string(op)].Run(ctx, r.n, run, req)
	}
	return err
}

// Shows returns the plan of an operation that only reads.
func Shows[In any](subject string) func(context.Context, *node.Node, In) (api.Plan, error) {
	return func(context.Context, *node.Node, In) (api.Plan, error) {
		return api.Plan{Title: "Show " + subject}, nil
	}
}

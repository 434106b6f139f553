package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// operationTimeout bounds an operation whose operator gave no limit.
const operationTimeout = time.Hour

// Runner runs operations on this node. Each ends with the command line that asked for it.
type Runner struct {
	n     *node.Node
	save  func(context.Context, *Run) error
	specs map[string]Spec

	mu     sync.Mutex
	cancel map[string]context.CancelCauseFunc // by id: those that run
}

// NewRunner knows these operations. save saves the cluster's state.
func NewRunner(n *node.Node, save func(context.Context, *Run) error, specs ...Spec) *Runner {
	r := &Runner{n: n, save: save, specs: map[string]Spec{}, cancel: map[string]context.CancelCauseFunc{}}
	for _, s := range specs {
		r.specs[s.Name] = s
	}
	return r
}

// Names are those of all operations, sorted.
func (r *Runner) Names() []string { return slices.Sorted(maps.Keys(r.specs)) }

// Find returns an operation that can be done on this node.
func (r *Runner) Find(name string) (Spec, error) {
	spec, known := r.specs[name]
	if !known {
		return spec, cluster.Errorf(cluster.CodeBadRequest, "there is no operation %q: use one of %s", name, strings.Join(r.Names(), ", "))
	}
	if err := refuseIfWritesWait(spec.Needs, r.n.World()); err != nil {
		return spec, err
	}
	if spec.Needs&DataNode != 0 {
		return spec, r.n.RequireDataNode("has no passwords and cannot do this")
	}
	return spec, nil
}

// ErrInterrupted says that the operator has ended an operation.
var ErrInterrupted = errors.New("interrupted")

// Interrupt ends an operation that runs here, at the operator's wish.
func (r *Runner) Interrupt(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	cancel, ok := r.cancel[id]
	if !ok {
		return cluster.Errorf(cluster.CodeConflict, "that operation does not run any more")
	}
	cancel(ErrInterrupted)
	return nil
}

func (r *Runner) begin(id string, cancel context.CancelCauseFunc) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel[id] = cancel
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.cancel, id)
	}
}

// Do runs an operation to its end. Its steps go to out, and that end as well.
func (r *Runner) Do(ctx context.Context, spec Spec, req api.OperationRequest, out func(api.OperationLine)) api.OperationLine {
	o := NewRun(spec.Name, req.Actor+"@"+r.n.Config.Name, r.n.Log, out)
	defer func() { // after a panic too: a restart may be waiting for it
		if o.then != nil {
			o.then()
		}
	}()
	end := r.do(ctx, spec, req, o)
	out(end)
	return end
}

func (r *Runner) do(ctx context.Context, spec Spec, req api.OperationRequest, o *Run) api.OperationLine {
	if req.Timeout <= 0 {
		req.Timeout = operationTimeout
	}
	ctx, stop := context.WithTimeoutCause(ctx, req.Timeout, fmt.Errorf("not done within %s", req.Timeout))
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer r.begin(req.ID, cancel)()

	var result any
	var err error
	if req.DryRun {
		result, err = plan(ctx, r.n, spec, req.Request)
	} else {
		result, err = r.lockAndRun(ctx, cancel, spec, o, req.Request)
	}
	if err == nil {
		data, err := json.Marshal(result)
		if err == nil && req.DryRun {
			return api.OperationLine{Done: true, Result: data}
		}
		if err == nil {
			r.n.Event(api.EventOperation, "", o.Actor(), "%s is done", spec.Name)
			return api.OperationLine{Done: true, Result: data}
		}
		return api.OperationLine{Done: true, Error: &cluster.Error{Code: cluster.CodeUnavailable, Message: "encode result: " + err.Error()}}
	}
	// Why it was cut short says more than where.
	var refusal *cluster.Error
	if !errors.As(err, &refusal) {
		if cause := context.Cause(ctx); errors.Is(cause, ErrInterrupted) {
			err = cause
		} else if cause != nil {
			err = fmt.Errorf("%w: %w", cause, err)
		}
		refusal = &cluster.Error{Code: cluster.CodeUnavailable, Message: err.Error()}
	}
	left := o.Left()
	r.n.Log.Warn("operation failed", "kind", spec.Name, "actor", o.Actor(), "err", err, "left", left)
	if left != "" { // it had begun
		r.n.Event(api.EventOperation, "", o.Actor(), "%s has failed: %s; %s", spec.Name, err, left)
	}
	return api.OperationLine{Done: true, Error: refusal, Left: left}
}

// plan says what an operation would do.
func plan(ctx context.Context, n *node.Node, spec Spec, req json.RawMessage) (api.Plan, error) {
	if spec.Plan == nil {
		return api.Plan{}, cluster.Errorf(cluster.CodeBadRequest, "%s cannot tell beforehand what it would do", spec.Name)
	}
	return spec.Plan(ctx, n, req)
}

func (r *Runner) lockAndRun(ctx context.Context, cancel context.CancelCauseFunc, spec Spec, o *Run, req json.RawMessage) (any, error) {
	if spec.Needs&Lock != 0 {
		unlock, err := lock(ctx, r.n, cancel, o)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	if spec.Needs&Snapshot != 0 {
		if err := r.save(ctx, o); err != nil {
			return nil, err
		}
	}
	if mayStopWrites(spec.Needs, r.n.World()) { // --yes skips the plan
		o.Say("note: %s", strictWarning)
	}
	return spec.Run(ctx, r.n, o, req)
}

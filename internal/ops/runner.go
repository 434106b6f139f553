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

// operationTimeout applies if the request has no timeout.
const operationTimeout = time.Hour

// Runner runs operations on this node. Each stops with the command that requested it.
type Runner struct {
	n            *node.Node
	saveSnapshot func(context.Context, *Run) error
	specs        map[string]Spec

	mu     sync.Mutex
	cancel map[string]context.CancelCauseFunc // running operations by ID
}

// NewRunner returns a Runner for specs. save takes a snapshot of the cluster state.
func NewRunner(n *node.Node, save func(context.Context, *Run) error, specs ...Spec) *Runner {
	r := &Runner{n: n, saveSnapshot: save, specs: map[string]Spec{}, cancel: map[string]context.CancelCauseFunc{}}
	r.Add(specs...)
	return r
}

// Add adds operations, before the first one runs.
func (r *Runner) Add(specs ...Spec) {
	for _, s := range specs {
		r.specs[s.Name] = s
	}
}

// Names returns the sorted names of all operations.
func (r *Runner) Names() []string { return slices.Sorted(maps.Keys(r.specs)) }

// Find returns the named operation, or an error if this node cannot run it.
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

// ErrInterrupted means that the operator canceled the operation.
var ErrInterrupted = errors.New("interrupted")

// Interrupt cancels an operation on this node at the operator's request.
func (r *Runner) Interrupt(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	cancel, ok := r.cancel[id]
	if !ok {
		return cluster.Errorf(cluster.CodeConflict, "the operation is no longer running")
	}
	cancel(ErrInterrupted)
	return nil
}

func (r *Runner) register(id string, cancel context.CancelCauseFunc) (unregister func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancel[id] = cancel
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.cancel, id)
	}
}

// Do runs an operation to completion and sends its steps and result to out.
func (r *Runner) Do(ctx context.Context, spec Spec, req api.OperationRequest, out func(api.OperationLine)) api.OperationLine {
	run := NewRun(spec.Name, req.Actor+"@"+r.n.Config.Name, r.n.Log, out)
	defer func() { // after a panic too: a restart may be waiting for it
		if run.afterReply != nil {
			run.afterReply()
		}
	}()
	result := r.do(ctx, spec, req, run)
	out(result)
	return result
}

func (r *Runner) do(ctx context.Context, spec Spec, req api.OperationRequest, run *Run) api.OperationLine {
	if req.Timeout <= 0 {
		req.Timeout = operationTimeout
	}
	ctx, stop := context.WithTimeoutCause(ctx, req.Timeout, fmt.Errorf("not done within %s", req.Timeout))
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer r.register(req.ID, cancel)()

	var result any
	var err error
	if req.DryRun {
		result, err = plan(ctx, r.n, spec, req.Request)
	} else {
		result, err = r.lockAndRun(ctx, cancel, spec, run, req.Request)
	}
	if err == nil {
		data, err := json.Marshal(result)
		if err == nil && req.DryRun {
			return api.OperationLine{Done: true, Result: data}
		}
		if err == nil {
			r.n.Event(api.EventOperation, "", run.Actor(), "%s is done", spec.Name)
			return api.OperationLine{Done: true, Result: data}
		}
		return api.OperationLine{Done: true, Error: &cluster.Error{Code: cluster.CodeUnavailable, Message: "encode result: " + err.Error()}}
	}
	// The cause of a cancellation is more useful than the call that it interrupted.
	var refusal *cluster.Error
	if !errors.As(err, &refusal) {
		if cause := context.Cause(ctx); errors.Is(cause, ErrInterrupted) {
			err = cause
		} else if cause != nil {
			err = fmt.Errorf("%w: %w", cause, err)
		}
		refusal = &cluster.Error{Code: cluster.CodeUnavailable, Message: err.Error()}
	}
	abortState := run.AbortState()
	r.n.Log.Warn("operation failed", "kind", spec.Name, "actor", run.Actor(), "err", err, "left", abortState)
	if abortState != "" { // changes had begun
		r.n.Event(api.EventOperation, "", run.Actor(), "%s has failed: %s; %s", spec.Name, err, abortState)
	}
	return api.OperationLine{Done: true, Error: refusal, Left: abortState}
}

func plan(ctx context.Context, n *node.Node, spec Spec, req json.RawMessage) (api.Plan, error) {
	if spec.Plan == nil {
		return api.Plan{}, cluster.Errorf(cluster.CodeBadRequest, "%s does not support a dry run", spec.Name)
	}
	return spec.Plan(ctx, n, req)
}

func (r *Runner) lockAndRun(ctx context.Context, cancel context.CancelCauseFunc, spec Spec, run *Run, req json.RawMessage) (any, error) {
	if spec.Needs&Lock != 0 {
		unlock, err := acquireLock(ctx, r.n, cancel, run)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	if spec.Needs&Snapshot != 0 {
		if err := r.saveSnapshot(ctx, run); err != nil {
			return nil, err
		}
	}
	if mayStopWrites(spec.Needs, r.n.World()) { // --yes skips the plan
		run.Report("note: %s", strictWarning)
	}
	return spec.Run(ctx, r.n, run, req)
}

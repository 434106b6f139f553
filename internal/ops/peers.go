package ops

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// Only the node of an operation knows whether it runs. These tasks ask that node, and need no quorum.
var (
	readTask = node.Task[readRequest, runView]{Name: "read-operation", Timeout: 3 * time.Second, RunsOnWitness: true}
	stopTask = node.Task[stopRequest, node.None]{Name: "stop-operation", Timeout: 3 * time.Second, RunsOnWitness: true}
)

type readRequest struct {
	ID string `json:"id"`
	// Follow asks for the steps from the line From on. Watched means that they reach a terminal.
	Follow  bool `json:"follow,omitempty"`
	Watched bool `json:"watched,omitempty"`
	From    int  `json:"from,omitempty"`
}

// runView is an operation as its node sees it.
type runView struct {
	Record *record `json:"record"` // nil if this daemon does not know the operation
	Yields bool    `json:"yields,omitempty"`
	Steps  excerpt `json:"steps,omitzero"`
}

type stopRequest struct {
	ID    string `json:"id"`
	Actor string `json:"actor"`
	// YieldTo is the kind of an urgent operation that needs the lock, or "" for an operator's cancellation.
	YieldTo string `json:"yield_to,omitempty"`
}

func (r *Runner) serveRead(_ context.Context, req readRequest) (view runView, _ error) {
	run := r.localRun(req.ID)
	if run == nil {
		return view, nil
	}
	if req.Follow { // before the record, which is final once the transcript has ended
		view.Steps, _ = run.steps.read(req.From)
	}
	run.mu.Lock()
	defer run.mu.Unlock()
	if req.Watched {
		run.followed = time.Now()
	}
	view.Record, view.Yields = new(run.record), run.yielding > 0
	return view, nil
}

func (r *Runner) serveStop(_ context.Context, req stopRequest) (none node.None, _ error) {
	run := r.localRun(req.ID)
	switch {
	case run == nil || run.snapshot().State != api.OperationRunning:
		return none, nil
	case req.YieldTo != "":
		return none, run.yield("a " + req.YieldTo + " by " + req.Actor)
	}
	run.send(api.OperationLine{Step: req.Actor + " has canceled the operation"})
	run.cancel(fmt.Errorf("%w by %s", ErrInterrupted, req.Actor))
	return none, nil
}

// readOn asks a node about an operation. An error means that the node does not answer.
func (r *Runner) readOn(ctx context.Context, name string, req readRequest) (runView, error) {
	if name == r.n.Config.Name {
		return r.serveRead(ctx, req)
	}
	member, err := r.n.Member(name)
	if err != nil {
		return runView{}, err
	}
	view, err := readTask.RunOn(ctx, r.n, member, req)
	if refusal, ok := errors.AsType[*cluster.Error](err); ok && refusal.Code == cluster.CodeBadRequest {
		return runView{}, nil // the node runs an older version, which has no such operation
	}
	return view, err
}

// stopOn is called only for an operation with an ID, which no older version starts.
func (r *Runner) stopOn(ctx context.Context, name string, req stopRequest) error {
	if name == r.n.Config.Name {
		_, err := r.serveStop(ctx, req)
		return err
	}
	member, err := r.n.Member(name)
	if err != nil {
		return err
	}
	_, err = stopTask.RunOn(ctx, r.n, member, req)
	return err
}

// confirm replaces the record of a running operation with its node's answer.
func (r *Runner) confirm(ctx context.Context, rec record) record {
	if rec.State != api.OperationRunning {
		return rec
	}
	view, err := r.readOn(ctx, rec.Node, readRequest{ID: rec.ID})
	if view.Record != nil && view.Record.Attempt >= rec.Attempt {
		return *view.Record
	}
	rec.State, rec.Error = api.OperationUnknown, lossText(rec.Node, err)
	rec.Remaining = 0
	return rec
}

// lossText explains why a node does not confirm its operation, given the error of [Runner.readOn].
func lossText(name string, readErr error) string {
	if readErr != nil {
		return name + " does not answer"
	}
	return "the daemon on " + name + " has restarted"
}

// List returns the running and recent operations of all nodes, newest first.
func (r *Runner) List(ctx context.Context) []api.Operation {
	all := r.knownRecords(ctx)
	list := make([]api.Operation, len(all))
	var asked sync.WaitGroup
	for i, rec := range all {
		asked.Go(func() { list[i] = r.confirm(ctx, rec).public() })
	}
	asked.Wait()
	return list
}

func (r *Runner) findRecord(ctx context.Context, id string) (record, error) {
	all := r.knownRecords(ctx)
	if i := indexOf(all, id); i >= 0 {
		return all[i], nil
	}
	return record{}, cluster.Errorf(cluster.CodeBadRequest, "there is no operation %q: pgha operation lists them", api.Clip(id))
}

// Cancel stops an operation on any node, or keeps pgha from resuming an interrupted one.
func (r *Runner) Cancel(ctx context.Context, id, actor string) error {
	rec, err := r.findRecord(ctx, id)
	if err != nil {
		return err
	}
	switch rec = r.confirm(ctx, rec); {
	case rec.State == api.OperationRunning:
		return r.stopOn(ctx, rec.Node, stopRequest{ID: id, Actor: actor})
	case rec.State == api.OperationUnknown:
		return cluster.Errorf(cluster.CodeUnavailable, "%s: with a quorum, the operation is recorded as interrupted within a minute: "+
			"see pgha operation", rec.Error)
	case !rec.Resumes:
		return errNotRunning()
	}
	rec.State, rec.Resumes, rec.Unseen = api.OperationCanceled, false, false
	rec.Error += ", and " + actor + " has canceled the resumption"
	if err := r.replaceRecord(ctx, rec); err != nil {
		return err
	}
	r.announce(rec)
	return nil
}

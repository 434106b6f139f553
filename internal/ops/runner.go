package ops

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// maxEndedRuns limits the ended operations whose steps this node keeps in memory.
	maxEndedRuns = 20
	// stopGrace lets an operation that has stopped its own daemon send its result.
	stopGrace = 2 * time.Second
)

// Runner owns the operations of this node, and finds those of the others.
type Runner struct {
	n            *node.Node
	saveSnapshot func(context.Context, *Run) error
	specs        map[string]Spec
	saveRequests chan struct{}
	stopping     atomic.Bool

	mu       sync.Mutex
	requests map[string]*request // by the ID that the client chose
	runs     []*Run              // oldest first
}

// NewRunner returns a Runner for specs. save takes a snapshot of the cluster state.
func NewRunner(n *node.Node, save func(context.Context, *Run) error, specs ...Spec) *Runner {
	r := &Runner{
		n: n, saveSnapshot: save, specs: map[string]Spec{}, saveRequests: make(chan struct{}, 1),
		requests: map[string]*request{},
	}
	r.Add(specs...)
	return r
}

// Feature declares the records of operations, and the job that handles those whose node died.
func (r *Runner) Feature() Feature {
	return Feature{
		Tasks: func() {
			readTask.Register(r.n, r.serveRead)
			stopTask.Register(r.n, r.serveStop)
		},
		Loops:    Loops{"keep the records of operations": r.keepRecords},
		DataJobs: []schedule.Job{newAdopter(r).job()},
		Report:   func(_ context.Context, report *api.Report) { report.Operations = r.Running() },
		Keys:     []string{LockKey(r.n)},
		Load:     r.loadLock,
	}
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

// Running returns the operations that this node runs now.
func (r *Runner) Running() (running []api.Operation) {
	for _, run := range r.localRuns() {
		if rec := run.snapshot(); rec.State == api.OperationRunning {
			running = append(running, rec.public())
		}
	}
	return running
}

// Interrupt cancels the operation of a request to this node.
func (r *Runner) Interrupt(requestID string) error {
	return r.withRequest(requestID, func(req *request) { req.cancel(ErrInterrupted) })
}

// MarkUnwatched records that the client of a request has lost its terminal.
func (r *Runner) MarkUnwatched(requestID string) error {
	return r.withRequest(requestID, func(req *request) { req.unwatched.Store(true) })
}

func (r *Runner) withRequest(id string, apply func(*request)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	req, ok := r.requests[id]
	if !ok {
		return errNotRunning()
	}
	apply(req)
	return nil
}

func errNotRunning() error {
	return cluster.Errorf(cluster.CodeConflict, "the operation is no longer running")
}

func (r *Runner) register(req *request) (unregister func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests[req.ID] = req
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.requests, req.ID)
	}
}

// publish makes a run visible, and forgets the oldest of those that have ended.
func (r *Runner) publish(run *Run) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.runs) >= maxEndedRuns {
		if i := slices.IndexFunc(r.runs, func(old *Run) bool { return old.snapshot().State != api.OperationRunning }); i >= 0 {
			r.runs = slices.Delete(r.runs, i, i+1)
		}
	}
	r.runs = append(r.runs, run)
	r.requestSave()
}

func (r *Runner) localRuns() []*Run {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.runs)
}

// localRun returns this node's last attempt at an operation, or nil.
func (r *Runner) localRun(id string) *Run {
	for _, run := range slices.Backward(r.localRuns()) {
		if run.snapshot().ID == id {
			return run
		}
	}
	return nil
}

// stop ends the operations of a daemon that stops. It waits briefly for the long ones, whose programs would outlive the daemon.
func (r *Runner) stop() {
	r.stopping.Store(true)
	for _, run := range r.localRuns() {
		if run.snapshot().Command != "" {
			run.cancel(errDaemonStops)
		} else {
			time.AfterFunc(stopGrace, func() { run.cancel(errDaemonStops) })
		}
	}
	poll.Holds(context.Background(), 10*time.Millisecond, time.Second, func() bool { return DescribeLong(r.Running()) == "" })
}

package daemon

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"math"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
	"pgha/tests/kit/wait"
)

// operationRig runs the real runner on a real etcd. The body of its operation is a stand-in that waits at one step.
type operationRig struct {
	t       *testing.T
	etcd    *clientv3.Client
	state   config.State
	spec    ops.Spec
	request string
	starts  atomic.Int32
	release chan struct{}

	n      *node.Node
	runner *ops.Runner
	adopt  func(context.Context) error
}

func startPlainEtcd(t *testing.T) *clientv3.Client {
	t.Helper()
	c, stop, err := testetcd.Start(t.TempDir())
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, stop()) })
	return c
}

// newOperationRig replaces the body of spec. With copies, the step that waits gives way to urgent work.
func newOperationRig(t *testing.T, etcd *clientv3.Client, spec ops.Spec, request string, copies bool) *operationRig {
	r := &operationRig{t: t, etcd: etcd, state: config.State{ClusterID: rand.Text()}, spec: spec, request: request}
	r.release = make(chan struct{})
	r.spec.Plan = func(context.Context, *node.Node, json.RawMessage) (api.Plan, error) { return api.Plan{}, nil }
	r.spec.Run = func(ctx context.Context, _ *node.Node, run *ops.Run, _ json.RawMessage) (any, error) {
		r.starts.Add(1)
		run.SaveResumePoint(true)
		hold := func() error {
			run.Report("held")
			run.IfAborted("half is done")
			select {
			case <-r.release:
			case <-ctx.Done():
			}
			return ctx.Err()
		}
		if copies {
			return "the result", ops.Yielding(ctx, run, hold)
		}
		return "the result", hold()
	}
	if spec.Unfinished != nil {
		r.spec = ops.Resumable(r.spec, func(point *bool) *ops.Unfinished {
			if point == nil {
				return nil
			}
			return &ops.Unfinished{Run: func(context.Context, *ops.Run) (any, error) { return nil, nil }}
		})
	}
	r.startDaemon()
	return r
}

func (r *operationRig) startDaemon() {
	r.n = node.New(config.Paths{Lib: r.t.TempDir()}, config.File{Name: "n1", Role: cluster.RoleData}, r.state, discardLog(), node.Deps{})
	r.n.EncryptionKey = &cluster.SealingKey{}
	r.n.SetEtcd(r.etcd, nil)
	r.n.SetWorld(node.World{Revision: math.MaxInt64}) // no reconcile pass runs
	r.runner = ops.NewRunner(r.n, func(context.Context, *ops.Run) error { return nil }, r.spec)
	feature := r.runner.Feature()
	r.adopt = feature.DataJobs[0].Run
	for _, loop := range feature.Loops {
		go func() { _ = loop(r.t.Context()) }()
	}
}

// crashDaemon cuts the daemon off from etcd, lets its lock expire, and starts another.
func (r *operationRig) crashDaemon() {
	old := r.n
	r.startDaemon()
	wait.Until(r.t, "the stored step", func() bool { return r.operation().Left != "" })
	old.SetEtcd(nil, nil)
	_, err := r.etcd.Delete(r.t.Context(), ops.LockKey(r.n))
	must.Succeed(r.t, err)
}

// send makes a request, and returns after its first line.
func (r *operationRig) send(ctx context.Context, req api.OperationRequest) <-chan api.OperationLine {
	req.Actor, req.Request = "ann", json.RawMessage(r.request)
	lines, end, runner := make(chan api.OperationLine, 100), make(chan api.OperationLine, 1), r.runner
	go func() { end <- runner.Serve(ctx, r.spec, req, func(line api.OperationLine) { lines <- line }) }()
	<-lines
	return end
}

// runOther runs another operation, with its real needs and an empty body.
func (r *operationRig) runOther(spec ops.Spec, req api.OperationRequest, planErr error) *cluster.Error {
	spec.Plan = func(context.Context, *node.Node, json.RawMessage) (api.Plan, error) { return api.Plan{}, planErr }
	spec.Run = func(context.Context, *node.Node, *ops.Run, json.RawMessage) (any, error) { return nil, nil }
	return r.runner.Do(r.t.Context(), spec, req, func(api.OperationLine) {}).Error
}

func (r *operationRig) operation() api.Operation {
	for _, o := range r.runner.List(r.t.Context()) {
		if o.Kind == r.spec.Name {
			return o
		}
	}
	return api.Operation{}
}

func (r *operationRig) awaitEnd() api.Operation {
	wait.Until(r.t, "the end of the operation", func() bool { return r.adopt(r.t.Context()) == nil && !r.operation().IsOpen() })
	return r.operation()
}

package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// operationClient serves the operations of n on a socket and returns its client.
func operationClient(t *testing.T, n *Daemon) *api.Local {
	t.Helper()
	p := config.Paths{Run: t.TempDir()}
	l, err := net.Listen("unix", p.Socket())
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/operations/{kind}", n.operationHandler)
	mux.HandleFunc("DELETE /v1/operations/{id}", n.interruptHandler)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- api.Serve(ctx, l, mux, discardLog()) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return api.NewLocal(p)
}

func setOperations(n *Daemon, specs ...ops.Spec) { n.runner = ops.NewRunner(n.Node, nil, specs...) }

func TestOperation(t *testing.T) {
	n := newBareDaemon(config.File{Name: "n1", Role: cluster.RoleData})
	local := operationClient(t, n)
	specs := []ops.Spec{
		{Name: "add", Run: func(_ context.Context, _ *node.Node, o *ops.Run, req json.RawMessage) (any, error) {
			var v struct{ A, B int }
			if err := node.Decode(req, &v); err != nil {
				return nil, err
			}
			o.Report("adding %d and %d for %s", v.A, v.B, o.Actor())
			return v.A + v.B, nil
		}},
		blockingOperation(func() {}),
		{Name: "wait-without-cause", Run: func(ctx context.Context, _ *node.Node, o *ops.Run, _ json.RawMessage) (any, error) {
			o.IfAborted("half is done")
			<-ctx.Done()
			return nil, ctx.Err()
		}},
		{Name: "refuse", Run: func(_ context.Context, _ *node.Node, _ *ops.Run, _ json.RawMessage) (any, error) {
			return nil, &cluster.Error{Code: cluster.CodeConflict, Message: "it cannot be"}
		}},
		{Name: "locked", Needs: ops.Lock, Run: func(_ context.Context, _ *node.Node, _ *ops.Run, _ json.RawMessage) (any, error) {
			t.Error("it ran without the lock")
			return nil, nil
		}},
	}
	setOperations(n, specs...)

	var steps []string
	recordStep := func(s string) { steps = append(steps, s) }
	var sum int
	req := api.OperationRequest{ID: "1", Actor: "ann", Request: json.RawMessage(`{"A":2,"B":3}`)}
	if err := local.Operate(t.Context(), "add", req, &sum, recordStep); err != nil || sum != 5 {
		t.Fatalf("add: %d, %v", sum, err)
	}
	if len(steps) != 1 || steps[0] != "adding 2 and 3 for ann@n1" {
		t.Errorf("steps: %q", steps)
	}

	// A follow-up action, which may stop the daemon, runs only after the response is sent.
	answered, followUp := make(chan struct{}), make(chan error, 1)
	setOperations(n, ops.Spec{Name: "leave", Run: func(_ context.Context, _ *node.Node, o *ops.Run, _ json.RawMessage) (any, error) {
		o.AfterReply(func() {
			select {
			case <-answered:
				followUp <- nil
			case <-time.After(time.Minute):
				followUp <- errors.New("there was no answer")
			}
		})
		return 7, nil
	}})
	if err := local.Operate(t.Context(), "leave", api.OperationRequest{ID: "2"}, &sum, recordStep); err != nil || sum != 7 {
		t.Errorf("leave: %d, %v", sum, err)
	}
	close(answered)
	if err := <-followUp; err != nil {
		t.Error(err)
	}
	setOperations(n, specs...)

	expectRefusal := func(kind, req string, code cluster.Code, words ...string) {
		t.Helper()
		err := local.Operate(t.Context(), kind, api.OperationRequest{ID: "2", Actor: "ann", Request: json.RawMessage(req)}, nil, recordStep)
		var refusal *cluster.Error
		if !errors.As(err, &refusal) || refusal.Code != code {
			t.Errorf("%s: %v, want code %s", kind, err, code)
			return
		}
		for _, w := range words {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %q lacks %q", kind, err, w)
			}
		}
	}
	expectRefusal("add", `{"C":1}`, cluster.CodeBadRequest, "C")
	expectRefusal("nosuch", `null`, cluster.CodeBadRequest, "add, ", "locked, ")
	expectRefusal("refuse", `null`, cluster.CodeConflict, "it cannot be")
	expectRefusal("locked", `null`, cluster.CodeUnavailable)

	// The message names the timeout once, whether or not the operation's own error does.
	for _, kind := range []string{"wait", "wait-without-cause"} {
		var failed *api.OperationError
		err := local.Operate(t.Context(), kind, api.OperationRequest{ID: kind, Timeout: time.Millisecond}, nil, recordStep)
		if !errors.As(err, &failed) || failed.Left != "half is done" || strings.Count(err.Error(), "not done within 1ms") != 1 {
			t.Errorf("%s after its timeout: %v", kind, err)
		}
	}

	n.Config.Role = cluster.RoleWitness
	n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness}}})
	setOperations(n, ops.Spec{Name: "data", Needs: ops.DataNode})
	expectRefusal("data", `null`, cluster.CodeBadRequest, "run it on n1")
}

// blockingOperation calls onStart and then blocks until its context ends.
func blockingOperation(onStart func()) ops.Spec {
	return ops.Spec{Name: "wait", Run: func(ctx context.Context, _ *node.Node, o *ops.Run, _ json.RawMessage) (any, error) {
		o.IfAborted("half is done")
		onStart()
		<-ctx.Done()
		return nil, context.Cause(ctx)
	}}
}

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
	ended := make(chan error, 1)
	go func() { ended <- api.Serve(ctx, l, mux, discardLog()) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return api.NewLocal(p)
}

// withOperations has n know these operations alone.
func withOperations(n *Daemon, specs ...ops.Spec) { n.runner = ops.NewRunner(n.Node, nil, specs...) }

func TestOperation(t *testing.T) {
	n := bare(config.File{Name: "n1", Role: cluster.RoleData})
	local := operationClient(t, n)
	specs := []ops.Spec{
		{Name: "add", Run: func(_ context.Context, _ *node.Node, o *ops.Run, req json.RawMessage) (any, error) {
			var v struct{ A, B int }
			if err := node.Decode(req, &v); err != nil {
				return nil, err
			}
			o.Say("adding %d and %d for %s", v.A, v.B, o.Actor())
			return v.A + v.B, nil
		}},
		waitingOperation(func() {}),
		{Name: "refuse", Run: func(_ context.Context, _ *node.Node, _ *ops.Run, _ json.RawMessage) (any, error) {
			return nil, &cluster.Error{Code: cluster.CodeConflict, Message: "it cannot be"}
		}},
		{Name: "locked", Needs: ops.Lock, Run: func(_ context.Context, _ *node.Node, _ *ops.Run, _ json.RawMessage) (any, error) {
			t.Error("it ran without the lock")
			return nil, nil
		}},
	}
	withOperations(n, specs...)

	var steps []string
	note := func(s string) { steps = append(steps, s) }
	var sum int
	req := api.OperationRequest{ID: "1", Actor: "ann", Request: json.RawMessage(`{"A":2,"B":3}`)}
	if err := local.Operate(t.Context(), "add", req, &sum, note); err != nil || sum != 5 {
		t.Fatalf("add: %d, %v", sum, err)
	}
	if len(steps) != 1 || steps[0] != "adding 2 and 3 for ann@n1" {
		t.Errorf("steps: %q", steps)
	}

	// What ends the daemon waits until the answer is there.
	answered, then := make(chan struct{}), make(chan error, 1)
	withOperations(n, ops.Spec{Name: "leave", Run: func(_ context.Context, _ *node.Node, o *ops.Run, _ json.RawMessage) (any, error) {
		o.Then(func() {
			select {
			case <-answered:
				then <- nil
			case <-time.After(time.Minute):
				then <- errors.New("there was no answer")
			}
		})
		return 7, nil
	}})
	if err := local.Operate(t.Context(), "leave", api.OperationRequest{ID: "2"}, &sum, note); err != nil || sum != 7 {
		t.Errorf("leave: %d, %v", sum, err)
	}
	close(answered)
	if err := <-then; err != nil {
		t.Error(err)
	}
	withOperations(n, specs...)

	refused := func(kind, req string, code cluster.Code, words ...string) {
		t.Helper()
		err := local.Operate(t.Context(), kind, api.OperationRequest{ID: "2", Actor: "ann", Request: json.RawMessage(req)}, nil, note)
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
	refused("add", `{"C":1}`, cluster.CodeBadRequest, "C")
	refused("nosuch", `null`, cluster.CodeBadRequest, "add, ", "locked, ")
	refused("refuse", `null`, cluster.CodeConflict, "it cannot be")
	refused("locked", `null`, cluster.CodeUnavailable)

	var failed *api.OperationError
	err := local.Operate(t.Context(), "wait", api.OperationRequest{ID: "4", Timeout: time.Millisecond}, nil, note)
	if !errors.As(err, &failed) || failed.Left != "half is done" || !strings.Contains(err.Error(), "not done within 1ms") {
		t.Errorf("too late: %v", err)
	}

	n.Config.Role = cluster.RoleWitness
	n.Remember(node.World{Members: []cluster.Member{{Name: "n1", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness}}})
	withOperations(n, ops.Spec{Name: "data", Needs: ops.DataNode})
	refused("data", `null`, cluster.CodeBadRequest, "run it on n1")
}

// waitingOperation calls begun and then blocks until its context ends.
func waitingOperation(begun func()) ops.Spec {
	return ops.Spec{Name: "wait", Run: func(ctx context.Context, _ *node.Node, o *ops.Run, _ json.RawMessage) (any, error) {
		o.Leaves("half is done")
		begun()
		<-ctx.Done()
		return nil, ctx.Err()
	}}
}

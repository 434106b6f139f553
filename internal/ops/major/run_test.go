package major

import (
	"log/slog"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Giving the lock back can take seconds, as the other nodes start again just then. A daemon
// that did so meanwhile would take the command's answer with it.
func TestAnswerComesBeforeRestart(t *testing.T) {
	n := node.New(config.Paths{Etc: t.TempDir()}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
	m := New(n, Host{})
	// This node has no configuration: a change that is not put off fails at its first step.
	begins := func() bool { return m.change(course{From: 15, To: 17}, 17) != nil }
	spec := m.Operations()[0]
	spec.Needs = 0 // nor has it an etcd for the lock
	ops.NewRunner(n, nil).Do(t.Context(), spec, api.OperationRequest{}, func(api.OperationLine) {
		if begins() {
			t.Error("the daemon may start again before the command has its answer")
		}
	})
	if !begins() {
		t.Error("the daemon does not start again after the answer either")
	}
}

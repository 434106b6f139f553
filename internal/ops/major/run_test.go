package major

import (
	"log/slog"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Releasing the lock can take seconds while the other nodes restart. If this daemon restarted meanwhile, the command's reply
// would be lost.
func TestReplyPrecedesRestart(t *testing.T) {
	n := node.New(config.Paths{Etc: t.TempDir()}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	m := New(n, Deps{})
	// The node has no configuration file, so a switch that is not deferred fails at once.
	switchStarts := func() bool { return m.switchVersion(upgradeState{From: 15, To: 17}, 17) != nil }
	spec := m.Feature().Operations[0]
	spec.Needs = 0 // there is no etcd for the lock
	ops.NewRunner(n, nil).Do(t.Context(), spec, api.OperationRequest{}, func(api.OperationLine) {
		if switchStarts() {
			t.Error("the daemon may start again before the command has its answer")
		}
	})
	if !switchStarts() {
		t.Error("the daemon does not start again after the answer either")
	}
}

//go:build full

package recovery

import (
	"cmp"
	"context"
	"errors"
	"os"
	"testing"

	"pgha/api"
	"pgha/internal/ops"
)

// Saving the current state first must not prune the snapshot to be restored.
func TestRestoreKeepsOldestSnapshot(t *testing.T) {
	n := newTestNode(t)
	n.bootstrap(t)
	defer n.stopEtcd()
	n.createFakeDatabase(t, "15", 7000000000000000001)
	var oldest string
	for range maxSnapshotsPerKind {
		file, err := n.saveSnapshot(t.Context(), reasonBefore+"-x")
		if err != nil {
			t.Fatal(err)
		}
		oldest = cmp.Or(oldest, file)
	}
	errReached := errors.New("this far")
	n.deps.WithoutEtcd = func(context.Context, func(context.Context) error) error {
		_, err := os.Stat(oldest)
		return cmp.Or(err, errReached)
	}
	o := ops.NewRun("snapshot-restore", "root@n1", discardLog(), func(api.OperationLine) {})
	if _, err := n.startGeneration(t.Context(), o,
		api.RecoverRequest{File: oldest, Older: true, AllowDataLoss: true}); !errors.Is(err, errReached) {
		t.Error(err)
	}
}

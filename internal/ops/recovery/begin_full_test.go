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

// TestOldestSnapshot: to save the present state first does not remove the one that is asked for.
func TestOldestSnapshot(t *testing.T) {
	n := newAlone(t)
	n.found(t)
	defer n.stop()
	n.hasDatabase(t, "15", 7000000000000000001)
	var oldest string
	for range snapshotsKept {
		file, err := n.saveSnapshot(t.Context(), reasonBefore+"-x")
		if err != nil {
			t.Fatal(err)
		}
		oldest = cmp.Or(oldest, file)
	}
	begun := errors.New("this far")
	n.host.WithoutEtcd = func(context.Context, func(context.Context) error) error {
		_, err := os.Stat(oldest)
		return cmp.Or(err, begun)
	}
	o := ops.NewRun("snapshot-restore", "root@n1", discardLog(), func(api.OperationLine) {})
	if _, err := n.beginAnew(t.Context(), o, api.RecoverRequest{File: oldest, Older: true, AllowDataLoss: true}); !errors.Is(err, begun) {
		t.Error(err)
	}
}

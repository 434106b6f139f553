package diskguard

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/diskuse"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/settings"
	"pgha/tests/kit/backuptest"
)

// fullDisk is a primary whose only repository is about to fill. It has no etcd, so an attempt to suspend archiving only logs a warning.
type fullDisk struct {
	guard  *Guard
	engine *backuptest.Engine
	watch  watch
	log    strings.Builder
}

func newFullDisk(t *testing.T, labels string) *fullDisk {
	d := &fullDisk{engine: &backuptest.Engine{Backups: backuptest.ParseBackups(labels)}}
	n, guard := newNode(d.engine, -1)
	n.Paths.Lib, n.Log = t.TempDir(), slog.New(slog.NewTextHandler(&d.log, nil))
	n.Attach(node.Deps{Gate: func() gate.Status { return gate.Status{Self: true, State: gate.Open} }})
	d.guard = guard
	return d
}

func (d *fullDisk) setQuorum(hasQuorum bool) { d.guard.n.SetWorld(node.World{ViewFresh: hasQuorum}) }

// run runs the guard once. beforeMeasurement is called with the number of each measurement of the disk, starting at 1.
func (d *fullDisk) run(ctx context.Context, beforeMeasurement func(number int)) {
	measurements := 0
	d.guard.guardDisks(ctx, &d.watch, settings.Stored{On: true}, 0, func() deletion.Facts {
		measurements++
		beforeMeasurement(measurements)
		disk := diskuse.Space{Free: 3 * backuptest.GB, Total: 100 * backuptest.GB}
		return deletion.Facts{RepoDisk: deletion.Pressure{Space: disk, LowFor: time.Hour}, LastRepo: true}
	})
}

func (d *fullDisk) check(t *testing.T, when string, wantBackups int, wantDiscard bool) {
	t.Helper()
	discards := strings.Contains(d.log.String(), "archiving cannot be paused")
	if len(d.engine.Backups) != wantBackups || discards != wantDiscard {
		t.Fatalf("%s: %d backups are left, want %d; WAL is discarded: %t, want %t\n%s",
			when, len(d.engine.Backups), wantBackups, discards, wantDiscard, &d.log)
	}
}

func TestWALIsDiscardedOnlyAfterBackups(t *testing.T) {
	unchanged := func(int) {}
	d := newFullDisk(t, "F1 F2")
	d.setQuorum(false)
	d.run(t.Context(), unchanged)
	d.check(t, "without a recent cluster state", 2, false)

	// The backups were listed a moment ago, so only the threat to WAL makes the guard consider them again.
	d.setQuorum(true)
	d.run(t.Context(), unchanged)
	d.check(t, "just after the quorum has returned", 1, false)

	d.run(t.Context(), unchanged)
	d.check(t, "with only the last backup left", 1, true)
}

func TestQuorumThatReturnsDuringRunDiscardsNoWAL(t *testing.T) {
	// The first measurement starts the run, the second is for the deletion, and the third precedes the decision about WAL.
	const afterRefusedDeletion = 3
	d := newFullDisk(t, "F1 F2")
	d.setQuorum(false)
	d.run(t.Context(), func(number int) { d.setQuorum(number == afterRefusedDeletion) })
	if !d.guard.n.World().ViewFresh {
		t.Fatal("the quorum has not returned at the end of the run")
	}
	d.check(t, "the run in which the quorum returns", 2, false)

	d.run(t.Context(), func(int) {})
	d.check(t, "the next run", 1, false)
}

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/external"
	"pgha/internal/pg/pgtool"
)

// Fork replays existing data to the end of a timeline, and leaves it shut down on a new one. Unlike crash recovery, it adds nothing
// to the old timeline, which the archive may continue differently. It can be repeated. readControl reads the data's pg_control.
func (w Workspace) Fork(ctx context.Context, f ops.Fork, readControl func(context.Context) (pgtool.Control, error),
	report func(format string, args ...any),
) error {
	w.highestTimeline = f.Above
	w.external = external.State{Rewound: f.Rewound, Staging: f.Detached}
	r := recovery{Workspace: w, durable: true, hooks: reportingHooks(report)}
	if err := r.killProcesses(ctx); err != nil {
		return err
	}
	overrides := map[string]string{"restore_command": cmp.Or(f.RestoreCommand, "false"), "recovery_target_timeline": fmt.Sprint(f.Follow)}
	if control, err := readControl(ctx); err == nil && control.Timeline == f.Follow {
		overrides["recovery_target_timeline"] = "current" // needs no history file
	}
	if err := r.requestArchiveRecovery(); err != nil {
		return err
	}
	out, err := r.continueDurable(ctx, candidate{history: history{timeline: f.Follow}, walEnd: f.MustReach}, overrides)
	if err != nil {
		return errors.Join(asRefusal(err), r.releaseTimelines())
	}
	out.report(report)
	if f.RestoreCommand != "" && !out.Newest.IsZero() {
		report("the last replayed commit was at %s", formatTime(out.Newest))
	}
	return nil
}

// requestArchiveRecovery makes the next start end its recovery. A placeholder of an earlier attempt could hide the timeline to follow.
func (w Workspace) requestArchiveRecovery() error {
	if err := fsx.WriteFile(filepath.Join(w.dataDir(), "recovery.signal"), nil, 0o600, w.UID, w.GID); err != nil {
		return err
	}
	return errors.Join(fsx.RemoveAll(filepath.Join(w.dataDir(), "standby.signal")), w.releaseTimelines())
}

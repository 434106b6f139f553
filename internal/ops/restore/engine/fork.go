package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
)

// Fork replays existing data to the end of a timeline, and leaves it shut down on a new one. Unlike crash recovery, it adds nothing
// to the old timeline, which the archive may continue differently. It can be repeated. ReadControl reads the data's pg_control.
func (w Workspace) Fork(ctx context.Context, f ops.Fork, readControl func(context.Context) (pgdata.Control, error),
	report func(format string, args ...any),
) error {
	w.HighestTimeline = f.Above
	w.External = external.State{Rewound: f.Rewound, Staging: f.Detached}
	r := Recovery{Workspace: w, durable: true, Hooks: reportingHooks(report)}
	if err := r.KillProcesses(ctx); err != nil {
		return err
	}
	overrides := map[string]string{"restore_command": cmp.Or(f.RestoreCommand, "false"), "recovery_target_timeline": fmt.Sprint(f.Follow)}
	if control, err := readControl(ctx); err == nil && control.Timeline == f.Follow {
		overrides["recovery_target_timeline"] = "current" // needs no history file
	}
	if err := r.requestArchiveRecovery(); err != nil {
		return err
	}
	out, err := r.ContinueDurable(ctx, selection.Candidate{History: selection.History{Timeline: f.Follow}, WALEnd: f.MustReach}, overrides)
	if err != nil {
		return errors.Join(message.AsRefusal(err), r.releaseTimelines())
	}
	out.Report(report)
	if f.RestoreCommand != "" && !out.Newest.IsZero() {
		report("the last replayed commit was at %s", message.Time(out.Newest))
	}
	return nil
}

// requestArchiveRecovery makes the next start end its recovery. A placeholder of an earlier attempt could hide the timeline to follow.
func (w Workspace) requestArchiveRecovery() error {
	if err := fsx.WriteFile(filepath.Join(w.DataDir(), "recovery.signal"), nil, 0o600, w.UID, w.GID); err != nil {
		return err
	}
	return errors.Join(fsx.RemoveAll(filepath.Join(w.DataDir(), "standby.signal")), w.releaseTimelines())
}

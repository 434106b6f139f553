package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
	"pgha/internal/ops"
)

// forkAndBegin applies b.data, and then begins the generation. recheck repeats the preconditions, because a replay can take hours.
func (r *Recovery) forkAndBegin(ctx context.Context, run *ops.Run, number uint64, file string, b sourceState, recheck func() error,
) (api.RecoverResult, error) {
	if b.data.fork {
		defer r.deps.Holds.HoldPatroni(true, func() string { return "a recovery is moving the data to a new timeline" })()
		if err := r.forkData(ctx, run, b); err != nil {
			return api.RecoverResult{}, err
		}
		run.IfAborted("no generation has begun, but this node's data has left the cluster's timeline and only seems to be the newest: "+
			"repeat the command, or continue on a member that has returned and run pgha reinit %s", r.n.Config.Name)
		if err := recheck(); err != nil {
			return api.RecoverResult{}, err
		}
	}
	ctx = context.WithoutCancel(ctx)
	result, err := r.beginGeneration(ctx, run, number, file, b)
	if err != nil || !b.data.fork {
		return result, err
	}
	return result, r.awaitState(ctx) // PostgreSQL must not start with the former backup settings
}

func (r *Recovery) forkData(ctx context.Context, run *ops.Run, b sourceState) error {
	v := b.repository
	f := ops.Fork{Follow: v.end.Timeline, Rewound: v.isAhead(), Detached: b.detached}
	f.Above = uint32(r.newestTimeline(v) + timelineDistance(r.n.Config.Name, r.n.OtherMembers()) - 1)
	if b.data.replay {
		f.Follow, f.RestoreCommand = v.newer.Timeline, v.store.ReplayCommand(r.n.Config.Postgres.DataDir, v.repo)
		// The last file may hold only the start of a record.
		f.MustReach = (v.end.LSN/v.end.SegmentSize + uint64(max(v.newer.Files-2, 0))) * v.end.SegmentSize
		run.Report("replaying the archived WAL until %s", formatTime(v.newer.Reaches))
		run.IfAborted("no generation has begun: repeat the command to continue the replay, or add --no-replay to end it here")
	} else {
		run.Report("moving the data to a new timeline")
		run.IfAborted("no generation has begun: repeat the command")
	}
	if err := r.deps.ForkData(ctx, f, run.Report); err != nil {
		return err
	}
	return r.deleteConflictingWAL(ctx, v)
}

// deleteConflictingWAL deletes the files of old timelines that would block archiving. After its shutdown on the new timeline, the
// data needs none of them. Marking them as archived would not do, because a promotion queues them again.
func (r *Recovery) deleteConflictingWAL(ctx context.Context, v repositoryView) error {
	walDir := filepath.Join(r.n.Config.Postgres.DataDir, "pg_wal")
	entries, err := os.ReadDir(walDir)
	if err != nil {
		return fmt.Errorf("list WAL: %w", err)
	}
	for _, e := range entries {
		file := filepath.Join(walDir, e.Name())
		conflicts := strings.HasSuffix(file, ".partial") // no recovery reads these
		segment, _ := wal.ParseSegment(e.Name())         // zero for other files
		if _, archived := v.listed.Segments[segment]; archived && v.newer.Broken {
			if conflicts, err = v.store.Conflicts(ctx, v.repo, v.archive, file); err != nil {
				return err
			}
		}
		if !conflicts {
			continue
		}
		status := filepath.Join(walDir, "archive_status", e.Name())
		if err := errors.Join(fsx.RemoveDurably(file), fsx.RemoveAll(status+".ready"), fsx.RemoveAll(status+".done")); err != nil {
			return fmt.Errorf("delete conflicting WAL: %w", err)
		}
	}
	return nil
}

package check

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/ops/restore/worker"
)

// schedulerInterval paces the in-memory test for due work.
const schedulerInterval = 10 * time.Second

// Job starts the restore checks that are due.
func (ch *Checker) Job(runner *ops.Runner) schedule.Job {
	checks := Schedule{Node: ch.n, Runner: runner, Operation: Operation}
	return schedule.Job{
		Name: "check that backups can be restored", Long: true, Every: schedulerInterval, WaitFirst: true,
		While: func() bool { return heartbeat.ArchivesWAL(ch.n) },
		Run: func(ctx context.Context) error {
			checks.RunIfDue(ctx)
			return nil
		},
	}
}

// CleanupJob deletes a check's copy whose first deletion has failed.
func (ch *Checker) CleanupJob() schedule.Job {
	return schedule.Job{
		Name: "clean up after a restore check", Long: true, Every: schedulerInterval, WaitFirst: true,
		While: func() bool { return len(ch.n.ProblemsOf(api.CodeScratchServers)) > 0 },
		Run: func(ctx context.Context) error {
			ch.cleanUpCheck(ctx)
			return nil
		},
	}
}

// cleanUpCheck retries a failed cleanup, because the next check may be a week away.
func (ch *Checker) cleanUpCheck(ctx context.Context) {
	if len(ch.n.ProblemsOf(api.CodeScratchServers)) == 0 {
		return
	}
	ctx, release, err := ch.jobs.BeginIdle(ctx, "the cleanup after a restore check")
	if err != nil {
		return // retried later
	}
	defer release()
	ch.n.ProblemContext(ctx, api.CodeScratchServers, ch.disk.Workspace(worker.CheckName).Clear(ctx))
}

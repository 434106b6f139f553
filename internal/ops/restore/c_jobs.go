package restore

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/check"
)

// schedulerInterval paces the in-memory test for due work.
const schedulerInterval = 10 * time.Second

// checkJob starts the restore checks that are due.
func (ch *Checker) checkJob(runner *ops.Runner) schedule.Job {
	checks := check.Schedule{Node: ch.n, Runner: runner, Operation: checkOperation}
	return schedule.Job{
		Name: "check that backups can be restored", Long: true, Every: schedulerInterval, WaitFirst: true,
		While: func() bool { return archivesWAL(ch.n) },
		Run: func(ctx context.Context) error {
			checks.RunIfDue(ctx)
			return nil
		},
	}
}

func (ch *Checker) checkCleanupJob() schedule.Job {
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
	ctx, release, err := ch.jobs.beginIdleJob(ctx, "the cleanup after a restore check")
	if err != nil {
		return // retried later
	}
	defer release()
	ch.n.ProblemContext(ctx, api.CodeScratchServers, ch.disk.workspace(checkName).Clear(ctx))
}

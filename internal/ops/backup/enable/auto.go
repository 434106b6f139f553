package enable

import (
	"context"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/scheduler"
	"pgha/internal/ops/backup/settings"
)

// autoEnableAttempts records the attempts to turn on the default backups. Each counts as a failure, because a success ends them.
type autoEnableAttempts struct {
	lastAttempt         time.Time
	consecutiveFailures int
}

// autoEnableState is the input of decideAutoEnable.
type autoEnableState struct {
	pending  bool // requested at init, and backups were not enabled or disabled since
	joined   int  // data nodes that have finished joining
	synced   bool // a replica is in sync, or replication is asynchronous
	attempts autoEnableAttempts
}

// decideAutoEnable reports whether to enable the default backups. They start as soon as a second node can hold a copy.
func decideAutoEnable(s autoEnableState, now time.Time) bool {
	hasSecondNode := s.joined >= settings.LocalRepoCount && s.synced
	mayRetry := now.Sub(s.attempts.lastAttempt) >= scheduler.RetryDelay(s.attempts.consecutiveFailures)
	return s.pending && hasSecondNode && mayRetry
}

// AutoEnableJob turns on the default backups, which use the local repositories, if pgha init has requested them. It runs until backups
// are configured for the first time.
func (e *Enabler) AutoEnableJob(runner *ops.Runner) schedule.Job {
	var attempts autoEnableAttempts
	return schedule.Job{
		Name: "turn on the default backups", Long: true, While: func() bool { return !e.settings.IsSet() && e.n.AdmitsWriters() },
		Every: repository.PollInterval, WaitFirst: true,
		Run: func(ctx context.Context) error {
			e.autoEnable(ctx, runner, &attempts)
			return nil
		},
	}
}

// autoEnable runs the backup-on operation if init requested default backups, and records the attempt in attempts.
func (e *Enabler) autoEnable(ctx context.Context, runner *ops.Runner, attempts *autoEnableAttempts) {
	w := e.n.World()
	if !w.ViewFresh || e.settings.IsSet() {
		return
	}
	if w.Backups == nil && e.n.State.Backups {
		e.settings.TryPublishStatus(ctx, api.Backups{Awaited: true}) // only this node knows of the request, and the primary may change
		return
	}
	s := autoEnableState{
		pending:  e.settings.IsAutoEnablePending(),
		synced:   w.Settings.Async || len(w.View.Sync.Standbys) > 0,
		attempts: *attempts,
	}
	for _, member := range w.PromotableNodes() {
		if member.State != cluster.StateJoining {
			s.joined++
		}
	}
	if !decideAutoEnable(s, time.Now()) {
		return
	}
	req := api.OperationRequest{ID: "first-backups", Actor: "init"}
	result, err := ops.RunUnattended(ctx, runner, api.OpBackupOn, api.BackupOnRequest{Default: true}, req)
	if result.Error != nil {
		err = result.Error
	}
	attempts.lastAttempt = time.Now()
	attempts.consecutiveFailures++
	if err != nil && ctx.Err() == nil && !e.settings.IsSet() {
		oneLine := strings.Join(strings.Fields(err.Error()), " ")
		e.settings.TryPublishStatus(ctx, api.Backups{Awaited: true, Problem: oneLine})
	}
}

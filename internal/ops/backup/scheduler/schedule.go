package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/backup/take"
)

// firstBackupDelay gives pgha backup on time to take the first backup itself.
const firstBackupDelay = 5 * time.Minute

// Job takes backups when they are due. Only the node that admits writers schedules, so a failover neither skips nor repeats a backup.
func (s *Scheduler) Job(runner *ops.Runner) schedule.Job {
	all := map[string]*repoState{}
	var lastRun time.Time
	return schedule.Job{
		Name: "make backups", Long: true, While: s.schedules, Every: repository.PollInterval, WaitFirst: true,
		Run: func(ctx context.Context) error {
			now := time.Now()
			if clockStep(lastRun, now).Abs() >= minClockStep {
				for _, rs := range all {
					rs.noteClockStep()
				}
			}
			lastRun = now
			s.scheduleRepos(ctx, runner, all)
			return nil
		},
		Stop: func() { clear(all) },
	}
}

// schedules reports whether this node is responsible for the schedule.
func (s *Scheduler) schedules() bool { return s.settings.IsArchiving() && s.n.AdmitsWriters() }

// BundleProblemJob clears a reported failure to store the recovery bundle on a node that schedules no backups. Only the scheduler's scans
// check the bundle again, so the report would otherwise stay.
func (s *Scheduler) BundleProblemJob() schedule.Job {
	return schedule.Job{
		Name: "leave the bundle's check to the primary", Every: repository.PollInterval,
		While: func() bool {
			return !s.schedules() && len(s.n.ProblemsOf(api.CodeBackupState)) > 0
		},
		Run: func(context.Context) error {
			s.n.Problem(api.CodeBackupState, nil)
			return nil
		},
	}
}

// scheduleRepos takes the due backup of each repository that receives WAL, and keeps their states in all.
func (s *Scheduler) scheduleRepos(ctx context.Context, runner *ops.Runner, all map[string]*repoState) {
	v, rev := s.settings.Get()
	if dates.IsFuture(v.Since, dates.Now(s.n)) {
		s.correctSince(ctx, v, rev)
		return
	}
	nodes := []string{""} // the external repository is on no node
	if v.UsesLocalRepos() {
		nodes = slices.DeleteFunc(v.RepoNodes(), func(name string) bool {
			receivesWAL := !s.n.World().IsRemote(name) && s.repos.ReceivesWAL(v, name)
			isNotCreatedYet := name == s.n.Config.Name && !s.repos.HasLocalRepo()
			return !receivesWAL || isNotCreatedYet
		})
	}
	count := len(all)
	maps.DeleteFunc(all, func(name string, _ *repoState) bool { return !slices.Contains(nodes, name) })
	if len(all) < count { // the published window may be that of the repository that has dropped out
		for _, rs := range all {
			rs.lastScan = time.Time{}
		}
	}
	for _, name := range nodes {
		if all[name] == nil {
			all[name] = &repoState{node: name, repo: v.RepoNumber(name), all: all}
		}
		s.scheduleRepo(ctx, runner, all[name], v)
	}
}

// scheduleRepo scans one repository if necessary, and takes its backup if one is due.
func (s *Scheduler) scheduleRepo(ctx context.Context, runner *ops.Runner, rs *repoState, v settings.Stored) {
	s.scanIfDue(ctx, rs, v)
	timetable, err := v.Settings.Timetable(s.settings.ScheduleJitter())
	w := s.n.World()
	if err != nil || rs.scanFailed || !w.ArchiveSettled() {
		return
	}
	if time.Since(rs.steppedAt) < clockSettleTime || dates.CheckClocks(s.n.Clocks(), rs.node, s.n.Config.Name) != nil {
		return // pgha status reports a wrong clock
	}
	now := time.Now()
	w.RestoredAt, w.MajorChangedAt = rs.past(w.RestoredAt, now), rs.past(w.MajorChangedAt, now)
	if w.RestoredAt.After(rs.lastAttempt) || w.MajorChangedAt.After(rs.lastAttempt) {
		rs.lastAttempt = time.Time{} // an attempt to back up the earlier database must not delay the next backup
	}
	h := rs.history()
	h.needsFull = h.needsFull || s.hasChangedSince(h.lastFull, rs, w, now)
	replacesSuspect := rs.replacement.isDue(rs.status.Last, take.DecideSourceIntact(w, rs.node), now)
	h.needsFull = h.needsFull || replacesSuspect
	if !h.lastAttempt.After(h.lastBackup) {
		rs.consecutiveFailures = 0 // a backup has succeeded since
	}
	kind := decideDue(timetable, h, now)
	if kind == take.KindNone || take.LeavesBackupToOthers(w, v.RepoNodes(), rs.node) {
		return
	}
	if s.leavesFirstBackupToCommand(h, v) || s.taker.IsBusy() {
		return
	}
	rs.lastAttempt = time.Now()
	if w.MajorChangedAt.After(h.lastFull) { // the repository may have been unreachable during the upgrade
		if err := s.repos.UpgradeStanza(ctx); err != nil {
			s.n.Log.Warn("cannot upgrade the pgBackRest stanza to the new major version", "err", err)
		}
	}
	rs.lastFailure = s.runScheduledBackup(ctx, runner, h, api.BackupRequest{Full: kind == take.KindFull, Node: rs.node})
	if rs.lastFailure != "" {
		s.recordFailure(ctx, rs)
		return
	}
	rs.consecutiveFailures, rs.lastScan = 0, time.Time{} // rescan before the next decision
	rs.replacement.taken = rs.replacement.taken || replacesSuspect
}

// hasChangedSince reports whether an event since the last full backup requires another one:
//
//   - After a restore, older backups would have to cross the timeline fork.
//   - After a change of major version, PostgreSQL cannot read older backups.
//   - After a site move, the other site may have left a WAL gap, or a backup with commits that this site lacks.
func (s *Scheduler) hasChangedSince(lastFull time.Time, rs *repoState, w node.World, now time.Time) bool {
	wasRestored := w.RestoredAt.After(lastFull) || rs.past(s.restoredAt(), now).After(lastFull)
	wasUpgraded := w.MajorChangedAt.After(lastFull)
	return wasRestored || wasUpgraded || rs.past(s.siteMovedAt(), now).After(lastFull)
}

// leavesFirstBackupToCommand reports whether pgha backup on has just begun the archiving, and so will take the first backup itself.
func (s *Scheduler) leavesFirstBackupToCommand(h backupHistory, v settings.Stored) bool {
	hasJustBegun := h.lastFull.IsZero() && time.Since(v.Since) < firstBackupDelay
	wasBegunByCommand := !v.Since.Equal(v.MovedAt) && !s.restoredAt().After(v.Since)
	return hasJustBegun && wasBegunByCommand
}

// recordFailure delays the next attempt and publishes rs.lastFailure.
func (s *Scheduler) recordFailure(ctx context.Context, rs *repoState) {
	rs.lastAttempt = time.Now()
	rs.consecutiveFailures++
	rs.status.Problem = rs.lastFailure
	published := s.n.World().Backups
	hasDeletedBackup := published != nil && published.From.After(rs.status.From) && rs.status.LastFull != nil
	if hasDeletedBackup { // to make room, which has narrowed the recovery window
		rs.status.From, rs.lastScan = published.From, time.Time{}
	}
	s.publishRepoStatus(ctx, rs)
}

// restoredAt returns when this node restored the lost cluster from its backups, or zero.
func (s *Scheduler) restoredAt() time.Time {
	if state := s.n.State; state.Restored && state.Adopted == "" {
		return state.CreatedAt
	}
	return time.Time{}
}

// runScheduledBackup runs the backup-now operation and returns the reason for a failure, or "".
func (s *Scheduler) runScheduledBackup(ctx context.Context, runner *ops.Runner, h backupHistory, backup api.BackupRequest) string {
	if !h.isUrgent() {
		var end func()
		ctx, end = s.n.BeginRoutine(ctx, node.Routine{
			Name: "scheduled backup", Interval: dates.Day, Remedy: "pgha operation shows its progress; a faster disk shortens it",
		})
		defer end()
	}
	req := api.OperationRequest{ID: "scheduled-backup", Actor: "schedule"}
	result, err := ops.RunUnattended(ctx, runner, api.OpBackupNow, backup, req)
	if err != nil {
		return err.Error()
	}
	if result.Error != nil && ctx.Err() == nil {
		return "the last backup failed: " + result.Error.Message
	}
	return ""
}

// siteMovedAt returns the time of the last site move: when the present generation began, if members of another site followed it.
// Otherwise it returns zero.
func (s *Scheduler) siteMovedAt() time.Time {
	if s.generation == nil || len(s.generation().Kept) == 0 {
		return time.Time{}
	}
	return s.generation().At.Truncate(time.Second)
}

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
	"pgha/internal/pg/pgbackrest"
)

// firstBackupDelay gives pgha backup on time to take the first backup itself.
const firstBackupDelay = 5 * time.Minute

// repoState is the scheduler's state for one repository. Only the gate owner has it.
type repoState struct {
	node                string // "" for an external repository
	repo                int    // number of the node-local repository
	all                 map[string]*repoState
	published, seen     statusMark // the last status that the scheduler wrote, and that it read
	status              api.Backups
	settings            settings.Stored // in force at the last scan
	lastScan            time.Time
	unconfirmedGaps     []string // reported if the next scan finds them too
	lastAttempt         time.Time
	consecutiveFailures int
	lastFailure         string // "" if the last attempt succeeded
	scanFailed          bool
	bundleCheckFailed   bool

	tablespaces int // the number seen so far

	evidence    pgbackrest.Evidence // at the last scan
	replacement replacement

	steppedAt      time.Time           // of the last clock step; monotonic
	lastBeforeStep string              // label of the newest backup at the next scan
	newest         string              // label of the newest backup at the last scan, whatever its date
	replacedDates  map[int64]time.Time // see [repoState.past]
}

// Job takes backups when they are due. Only the gate owner schedules, so a failover neither skips nor repeats a backup.
func (s *Scheduler) Job(runner *ops.Runner) schedule.Job {
	all := map[string]*repoState{}
	var lastRun time.Time
	return schedule.Job{
		Name: "make backups", Long: true, While: func() bool { return s.settings.IsArchiving() && s.n.AdmitsWriters() }, Every: repository.PollInterval, WaitFirst: true,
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

// BundleProblemJob clears a failure to store the bundle on a node that schedules no backups. The primary does its own check.
func (s *Scheduler) BundleProblemJob() schedule.Job {
	return schedule.Job{
		Name: "leave the bundle's check to the primary", Every: repository.PollInterval,
		While: func() bool {
			schedules := s.settings.IsArchiving() && s.n.AdmitsWriters()
			return !schedules && len(s.n.ProblemsOf(api.CodeBackupState)) > 0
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
	nodes := []string{""}
	if v.UsesLocalRepos() {
		nodes = slices.DeleteFunc(v.RepoNodes(), func(name string) bool {
			return s.n.World().IsRemote(name) || !s.repos.ReceivesWAL(v, name) || name == s.n.Config.Name && !s.repos.HasLocalRepo()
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

func (s *Scheduler) scheduleRepo(ctx context.Context, runner *ops.Runner, rs *repoState, v settings.Stored) {
	s.scanIfDue(ctx, rs, v)
	table, err := v.Settings.Timetable(s.settings.ScheduleJitter())
	w := s.n.World()
	if err != nil || rs.scanFailed || !w.ArchiveSettled() {
		return // wait for another scan
	}
	if time.Since(rs.steppedAt) < clockSettleTime || dates.CheckClocks(s.n.Clocks(), rs.node, s.n.Config.Name) != nil {
		return // status names a wrong clock
	}
	now := time.Now()
	w.RestoredAt, w.MajorChangedAt = rs.past(w.RestoredAt, now), rs.past(w.MajorChangedAt, now)
	if w.RestoredAt.After(rs.lastAttempt) {
		rs.lastAttempt = time.Time{} // earlier attempts belong to another history
	}
	if w.MajorChangedAt.After(rs.lastAttempt) {
		rs.lastAttempt = time.Time{}
	}
	h := rs.history()
	// older backups would have to cross the timeline fork
	h.needsFull = h.needsFull || w.RestoredAt.After(h.lastFull) || rs.past(s.restoredAt(), now).After(h.lastFull)
	// this version cannot read older backups
	h.needsFull = h.needsFull || w.MajorChangedAt.After(h.lastFull)
	// the other site may have left a WAL gap, or a backup with commits that this site lacks
	h.needsFull = h.needsFull || rs.past(s.siteMovedAt(), now).After(h.lastFull)
	replaces := rs.replacement.isDue(rs.status.Last, take.DecideSourceIntact(w, rs.node), now)
	h.needsFull = h.needsFull || replaces
	if !h.lastAttempt.After(h.lastBackup) {
		rs.consecutiveFailures = 0 // a backup has succeeded since
	}
	kind := decideDue(table, h, now)
	if take.LeavesBackupToOthers(w, v.RepoNodes(), rs.node) {
		return
	}
	justEnabled := h.lastFull.IsZero() && time.Since(v.Since) < firstBackupDelay && !v.Since.Equal(v.MovedAt) &&
		!s.restoredAt().After(v.Since)
	if kind == take.KindNone || justEnabled || s.taker.IsBusy() {
		return
	}
	rs.lastAttempt = time.Now()
	if w.MajorChangedAt.After(h.lastFull) { // the repository may have been unreachable during the upgrade
		if err := s.repos.UpgradeStanza(ctx); err != nil {
			s.n.Log.Warn("cannot upgrade the pgBackRest stanza to the new major version", "err", err)
		}
	}
	rs.lastFailure = s.runScheduledBackup(ctx, runner, h, api.BackupRequest{Full: kind == take.KindFull, Node: rs.node})
	if rs.lastFailure == "" {
		rs.consecutiveFailures, rs.lastScan = 0, time.Time{} // rescan before the next decision
		rs.replacement.taken = rs.replacement.taken || replaces
	} else {
		rs.lastAttempt = time.Now()
		rs.consecutiveFailures++
		rs.status.Problem = rs.lastFailure
		if w := s.n.World().Backups; w != nil && w.From.After(rs.status.From) && rs.status.LastFull != nil {
			rs.status.From, rs.lastScan = w.From, time.Time{} // the attempt has deleted a backup
		}
		s.publishRepoStatus(ctx, rs)
	}
}

// restoredAt returns when this node restored the lost cluster from its backups, or zero.
func (s *Scheduler) restoredAt() time.Time {
	if table := s.n.State; table.Restored && table.Adopted == "" {
		return table.CreatedAt
	}
	return time.Time{}
}

func (rs *repoState) history() backupHistory {
	h := backupHistory{lastAttempt: rs.lastAttempt, consecutiveFailures: rs.consecutiveFailures,
		needsFull: len(rs.status.Gaps) > 0, newTablespace: rs.status.NewTablespace}
	h.clockStepped = !rs.steppedAt.IsZero() && rs.newest == rs.lastBeforeStep
	if rs.status.LastFull != nil {
		h.lastFull = rs.status.LastFull.Started
	}
	if rs.status.Last != nil {
		h.lastBackup = rs.status.Last.Started
	}
	return h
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

// siteMovedAt returns when the present generation began, if members of another site followed it, or else zero.
func (s *Scheduler) siteMovedAt() time.Time {
	if s.generation == nil || len(s.generation().Kept) == 0 {
		return time.Time{}
	}
	return s.generation().At.Truncate(time.Second)
}

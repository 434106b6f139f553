package scheduler

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/ops/backup/inventory"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

// statusMark identifies a published status, so that the scheduler notices one that another node has written. The time of a status is not
// enough, because the nodes' clocks differ.
type statusMark struct {
	looked, from int64
	last         string
}

func markOf(status api.Backups) statusMark {
	mark := statusMark{looked: status.Looked.Unix(), from: status.From.Unix()}
	if status.Last != nil {
		mark.last = status.Last.Label
	}
	return mark
}

// scanIfDue scans a repository at intervals, and whenever it may have changed.
func (s *Scheduler) scanIfDue(ctx context.Context, rs *repoState, v settings.Stored) {
	wait := repository.ScanInterval
	if rs.status.Problem != "" || len(rs.unconfirmedGaps) > 0 || rs.bundleCheckFailed {
		wait = repository.RescanInterval
	}
	// A node that takes or deletes a backup publishes a status itself, which omits WAL gaps and other repositories.
	if current := s.n.World().Backups; current != nil && current.On && markOf(*current) != rs.seen {
		rs.seen = markOf(*current)
		if rs.seen != rs.published {
			rs.lastScan, rs.lastFailure = time.Time{}, ""
			if rs.isExternal() {
				rs.status = *current
			}
		}
	}
	if count := s.inventory.CountTablespaces(); count != rs.tablespaces {
		rs.tablespaces = count
		rs.startOver()
	}
	if evidence := integrity.BackupEvidence(s.n.World()); !slices.Equal(evidence, rs.evidence) {
		rs.replacement.noteEvidence(rs.evidence, evidence)
		rs.evidence = evidence
		rs.startOver()
	}
	if time.Since(rs.lastScan) >= wait || v != rs.settings {
		rs.settings, rs.lastScan = v, time.Now()
		s.scanRepo(ctx, rs, v)
	}
	// After a clock step, a backup is due until the newest label differs from the one noted here. It is noted only after a scan, so
	// that a backup that was running during the step does not count. "none" stands for an empty repository.
	if !rs.steppedAt.IsZero() && rs.lastBeforeStep == "" {
		rs.lastBeforeStep = cmp.Or(rs.newest, "none")
	}
}

// scanRepo lists a repository, searches it for WAL gaps and publishes the result.
func (s *Scheduler) scanRepo(ctx context.Context, rs *repoState, v settings.Stored) {
	engine, repo := s.repos.Engine()
	if engine == nil {
		return
	}
	if !rs.isExternal() {
		repo = rs.repo
	}
	info, err := repository.ReadInfo(ctx, engine, repo)
	var c inventory.Contents
	if err == nil {
		c, err = s.inventory.ReadContents(ctx, engine, repo, info.Backups)
	}
	if ctx.Err() != nil {
		return
	}
	rs.scanFailed = err != nil
	if s.lacksConfiguration(err) {
		rs.lastScan = time.Time{}
		return
	}
	if rs.scanFailed {
		rs.status.On, rs.status.Away = true, true
		rs.status.Store, rs.status.Disks, rs.status.Since = v.Settings.Store, v.RepoNodes(), v.Since
		rs.status.Problem = err.Error()
		rs.status.Looked = time.Now().UTC().Truncate(time.Second)
		s.publishRepoStatus(ctx, rs)
		return
	}
	if count := len(info.Backups); count > 0 {
		rs.newest = info.Backups[count-1].Label
	}
	err = s.otherWriters.CheckBundles(ctx, engine, repo, info.Backups)
	rs.bundleCheckFailed = err != nil
	s.n.ProblemContext(ctx, api.CodeBackupState, err)
	found := inventory.Summarize(v, info.Backups, c.Gaps, 0, time.Now()).Gaps
	newest := s.inventory.MarkSuspects(repository.SinceLastFull(info.Backups))
	hasDamagedWAL := len(newest) > 0 && newest[0].DamagedWAL != ""
	gapsAreConfirmed := hasDamagedWAL || slices.Equal(found, rs.unconfirmedGaps)
	if !gapsAreConfirmed {
		c.Gaps = nil // a new primary may still archive the former primary's WAL
	}
	rs.unconfirmedGaps = found
	alreadyReported := len(rs.status.Gaps) > 0
	rs.status = s.inventory.BuildStatus(ctx, engine, v, c)
	rs.status.Problem = rs.lastFailure
	s.publishRepoStatus(ctx, rs)
	if len(rs.status.Gaps) > 0 && !alreadyReported {
		s.n.Event(api.EventFault, "", api.ActorPgha, "WAL is missing in the repository: %s; a full backup closes the gap",
			rs.status.Gaps[0])
	}
}

// lacksConfiguration reports whether err says nothing about the repository. pgha removes pgBackRest's configuration to hasten a shutdown
// of PostgreSQL. At any other time a reconcile pass writes the file, or reports why it cannot.
func (s *Scheduler) lacksConfiguration(err error) bool {
	failure, ok := errors.AsType[*pgbackrest.Error](err)
	if !ok || failure.Code != pgbackrest.CodeFileMissing {
		return false
	}
	_, err = os.Stat(s.n.Paths.BackupConf())
	return errors.Is(err, fs.ErrNotExist)
}

// publishRepoStatus publishes the status of the external repository, or the merged status of the node-local repositories.
func (s *Scheduler) publishRepoStatus(ctx context.Context, rs *repoState) {
	status := rs.status
	if !rs.isExternal() {
		var all []api.Backups
		for _, name := range slices.Sorted(maps.Keys(rs.all)) {
			all = append(all, rs.all[name].status)
		}
		status = inventory.MergeStatus(all)
		for _, other := range rs.all {
			other.published = markOf(status)
		}
	}
	rs.published = markOf(status)
	s.settings.TryPublishStatus(ctx, status)
}

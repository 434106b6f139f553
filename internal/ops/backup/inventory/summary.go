package inventory

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// Summarize builds the status of a repository. gaps is the missing WAL after the last full backup.
func Summarize(v settings.Stored, backups []pgbackrest.Backup, gaps []pgbackrest.Gap, jitter time.Duration, now time.Time) api.Backups {
	out := api.Backups{On: v.On, Default: v.Default, Store: v.Settings.Store, Disks: v.RepoNodes(), Since: v.Since,
		Paused: v.Paused, KeyShown: v.KeyShown, Looked: now.UTC().Truncate(time.Second)}
	for _, backup := range backups {
		if backup.Start.Before(v.Since) {
			continue // WAL written while backups were off is missing
		}
		b := repository.ToAPIBackup(backup)
		out.Stored += b.Stored
		if dates.IsFuture(backup.Start, now) || dates.IsFuture(backup.Stop, now) {
			continue // it would suspend the schedule and the warning of an overdue backup
		}
		out.Last = &b
		if backup.Full {
			out.LastFull = &b
			if out.From.IsZero() {
				out.From = backup.Stop.Add(time.Second) // Stop is truncated to seconds, and a target must be later
			}
		}
	}
	for _, g := range gaps {
		out.Gaps = append(out.Gaps, fmt.Sprintf("%s to %s", g.First, g.Last))
	}
	if s, err := v.Settings.Timetable(jitter); err == nil && v.On {
		out.Next, out.NextFull = s.Next(now)
	}
	return out
}

// MergeStatus combines the status of the node-local repositories. The restorable period is that of the best repository,
// preferably without gaps.
func MergeStatus(all []api.Backups) api.Backups {
	out := slices.MinFunc(all, compareWindows)
	out.Damaged, out.Suspects = nil, 0
	out.Surviving = findSurviving(all)
	for _, s := range all {
		out.Suspects += s.Suspects
		if !s.UnsuspectedFrom.IsZero() {
			out.UnsuspectedFrom = dates.Earliest(out.UnsuspectedFrom, s.UnsuspectedFrom)
		}
		out.Damaged = append(out.Damaged, s.Damaged...)
		if s.Last != nil && (out.Last == nil || s.Last.Ended.After(out.Last.Ended)) {
			out.Last = s.Last
		}
		if s.Looked.After(out.Looked) {
			out.Looked = s.Looked
		}
		out.Problem = cmp.Or(out.Problem, s.Problem)
	}
	return out
}

// findSurviving returns the period that all repositories but any one can restore. It ignores that several may complement each other.
func findSurviving(all []api.Backups) *api.BackupWindow {
	if len(all) < 2 {
		return nil
	}
	var common api.BackupWindow
	for _, s := range slices.SortedFunc(slices.Values(all), compareWindows)[:2] { // one of the best two remains
		if s.LastFull == nil {
			return &api.BackupWindow{}
		}
		if s.From.After(common.From) {
			common.From = s.From
		}
		if !s.Limit.IsZero() {
			common.Limit = dates.Earliest(common.Limit, s.Limit)
		}
	}
	if !common.Limit.IsZero() && !common.Limit.After(common.From) {
		return &api.BackupWindow{}
	}
	return &common
}

func compareWindows(a, b api.Backups) int {
	return cmp.Or(windowRank(a)-windowRank(b), a.From.Compare(b.From))
}

// windowRank orders recovery windows by quality. Lower is better.
func windowRank(s api.Backups) int {
	const reachesPresent, endsEarly, broken = 0, 1, 2
	switch {
	case s.LastFull == nil || len(s.Gaps) > 0:
		return broken
	case !s.Limit.IsZero():
		return endsEarly
	}
	return reachesPresent
}

// summarizeSuspects sets the fields of a status that qualify its recovery window.
func summarizeSuspects(status *api.Backups, backups []pgbackrest.Backup) {
	for _, b := range backups {
		switch from := repository.ToAPIBackup(b).RestorableFrom(); {
		case b.IsSuspect():
			status.Suspects++
		case !from.Before(status.From): // an earlier one does not lead into the window
			status.UnsuspectedFrom = dates.Earliest(status.UnsuspectedFrom, from)
		}
	}
}

package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// scheduleJitter returns a per-cluster delay of under an hour, so that clusters do not all access their storage at once.
func (m *Manager) scheduleJitter() time.Duration {
	h := fnv.New32a()
	_, _ = h.Write([]byte(m.n.State.ClusterID)) // cannot fail
	return time.Duration(h.Sum32()%60) * time.Minute
}

// next returns the time of the next scheduled backup and whether it is full.
func (t timetable) next(now time.Time) (at time.Time, full bool) {
	// It is due within one wall-clock day, which can have 25 hours.
	for _, ahead := range []time.Duration{24 * time.Hour, 26 * time.Hour} {
		if at = t.last(now.Add(ahead), false); at.After(now) {
			break
		}
	}
	day := at.Add(-t.at) // the jitter may have moved at past midnight
	return at, t.full[day.Weekday()]
}

// summarize builds the status of a repository. gaps is the missing WAL after the last full backup.
func summarize(v storedSettings, backups []pgbackrest.Backup, gaps []pgbackrest.Gap, jitter time.Duration, now time.Time) api.Backups {
	out := api.Backups{On: v.On, Default: v.Default, Store: v.Settings.Store, Disks: v.repoNodes(), Since: v.Since,
		Paused: v.Paused, KeyShown: v.KeyShown, Looked: now.UTC().Truncate(time.Second)}
	for _, backup := range backups {
		if backup.Start.Before(v.Since) {
			continue // WAL written while backups were off is missing
		}
		b := toAPIBackup(backup)
		out.Stored += b.Stored
		if isFuture(backup.Start, now) || isFuture(backup.Stop, now) {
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
	if s, err := v.Settings.timetable(jitter); err == nil && v.On {
		out.Next, out.NextFull = s.next(now)
	}
	return out
}

// mergeStatus combines the status of the node-local repositories. The restorable period is that of the best repository,
// preferably without gaps.
func mergeStatus(all []api.Backups) api.Backups {
	best := slices.MinFunc(all, func(a, b api.Backups) int {
		rank := func(s api.Backups) int {
			switch {
			case s.LastFull == nil || len(s.Gaps) > 0:
				return 2
			case !s.Limit.IsZero():
				return 1
			}
			return 0
		}
		return cmp.Or(rank(a)-rank(b), a.From.Compare(b.From))
	})
	out := best
	out.Damaged, out.Suspects = nil, 0
	for _, s := range all {
		out.Suspects += s.Suspects
		if !s.UnsuspectedFrom.IsZero() {
			out.UnsuspectedFrom = earliest(out.UnsuspectedFrom, s.UnsuspectedFrom)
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

// tryPublishStatus calls publishStatus and only logs a failure; the next scan publishes again.
func (m *Manager) tryPublishStatus(ctx context.Context, status api.Backups) {
	if err := m.publishStatus(ctx, status); err != nil && ctx.Err() == nil {
		m.n.Log.Warn("cannot publish the backup status", "err", err)
	}
}

// publishStatus writes the backup status to etcd. It discards a scan that started before backups were disabled or suspended.
func (m *Manager) publishStatus(ctx context.Context, status api.Backups) error {
	status.Check = nil // stored separately
	value, err := json.Marshal(status)
	if err != nil {
		return fmt.Errorf("encode the backup status: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for {
		var unchanged []clientv3.Cmp
		if status.On || status.Awaited {
			v, rev, err := m.fetchSettings(ctx)
			if err != nil || status.On && (!v.On || v.Paused && !status.Paused) || status.Awaited && rev != 0 {
				return err
			}
			unchanged = []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(m.etcdKey(KeySettings)), "=", rev)}
		}
		_, done, err := cluster.CompareAndSwap(ctx, m.n.Etcd, cluster.SwapTimeout,
			unchanged, clientv3.OpPut(m.etcdKey(KeyStatus), string(value)))
		if err != nil {
			return fmt.Errorf("store the backup status: %w", err)
		}
		if done {
			m.n.Wake()
			return nil
		}
	}
}

// sinceLastFull returns the last full backup and its successors. WAL that is missing before them is permanently lost.
func sinceLastFull(backups []pgbackrest.Backup) []pgbackrest.Backup {
	for i, backup := range slices.Backward(backups) {
		if backup.Full {
			return backups[i:]
		}
	}
	return nil
}

// ArchiveReport returns the primary's archiving progress, or nil on a replica or while backups are off.
func (m *Manager) ArchiveReport(primary bool) *api.ArchiveReport {
	if v, _ := m.settings.get(); !v.On || !primary {
		return nil
	}
	r, err := ArchiveBacklog(m.n.Config.Postgres.DataDir)
	if err != nil {
		return nil // no data directory at the moment
	}
	r.Lasts = m.timeUntilPause(r)
	return r
}

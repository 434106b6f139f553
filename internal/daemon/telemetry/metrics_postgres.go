package telemetry

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
)

const (
	// statsTimeout leaves a scrape enough time to report that PostgreSQL did not answer.
	statsTimeout = 1500 * time.Millisecond
)

// collectPostgresMetrics sets the PostgreSQL and backup metrics of a data node.
func (t *Telemetry) collectPostgresMetrics(ctx context.Context, a *metrics.Recorder) error {
	p := t.parts.Watcher.Latest()
	role := map[postgres.Kind]string{postgres.Primary: api.Primary, postgres.Recovery: api.Replica}[p.Kind]
	a.SetBool("pgha_postgres_up", role != "")
	a.SetEnum("pgha_postgres_role", role, api.Primary, api.Replica)
	if role == "" {
		a.SetBool("pgha_postgres_scrape_ok", false)
		return nil // a stopped PostgreSQL is a valid result
	}
	t.collectReplication(p, a)
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	s, err := t.parts.Keeper.Stats.Stats(ctx)
	a.SetBool("pgha_postgres_scrape_ok", err == nil)
	if err != nil {
		return err
	}
	setStatsMetrics(s, a)
	if role == api.Primary {
		setBackupMetrics(t.n.World().Backups.With(t.parts.Backups.ArchiveReport(true), time.Now()), t.parts.Backups.KeyExpiry(), a)
	}
	if sizes := t.parts.Keeper.Sizes(); sizes != nil {
		a.Set("pgha_postgres_wal_directory_bytes", float64(sizes.WAL))
		for _, d := range sizes.Databases {
			a.Set("pgha_postgres_database_size_bytes", float64(d.Bytes), d.Name)
		}
	}
	return nil
}

// collectReplication sets the WAL position and lag from a successful probe.
func (t *Telemetry) collectReplication(p postgres.Probe, a *metrics.Recorder) {
	if p.Timeline > 0 {
		a.Set("pgha_postgres_timeline", float64(p.Timeline))
	}
	if lsn := cmp.Or(p.WriteLSN, p.ReceivedLSN); lsn > 0 {
		a.Set("pgha_postgres_wal_position_bytes", float64(lsn))
	}
	if p.Kind == postgres.Primary {
		for _, name := range []string{"pgha_postgres_lag_bytes", "pgha_postgres_replay_lag_bytes", "pgha_postgres_lag_seconds"} {
			a.Set(name, 0)
		}
		for name, lag := range standbyLags(p.Replicas, t.n.World().Members) {
			a.Set("pgha_postgres_standby_lag_bytes", float64(lag), name)
		}
		return
	}
	if lag := receiveLag(p.ReceivedLSN, t.n.Peers.RecentReports()); lag >= 0 {
		a.Set("pgha_postgres_lag_bytes", float64(lag))
	}
	if p.ReplayedLSN > 0 {
		a.Set("pgha_postgres_replay_lag_bytes", float64(p.ReceivedLSN-p.ReplayedLSN))
		a.Set("pgha_postgres_lag_seconds", replayDelay(t.samples(), p.ReplayedLSN, time.Now()).Seconds())
	}
}

// standbyLags returns the known lag of each member that follows the primary. If a member briefly has two connections, the smaller
// lag counts. Other WAL consumers, such as subscribers, are omitted because they cannot take over.
func standbyLags(replicas []postgres.Replica, members []cluster.Member) map[string]int64 {
	out := map[string]int64{}
	for _, r := range replicas {
		if r.LagBytes < 0 || r.State == "backup" || !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == r.Name }) {
			continue
		}
		if previous, ok := out[r.Name]; !ok || r.LagBytes < previous {
			out[r.Name] = r.LagBytes
		}
	}
	return out
}

// replayDelay returns for how long the samples show the primary ahead of replayed, or 0 if the last sample does not.
func replayDelay(samples []measurement, replayed uint64, now time.Time) time.Duration {
	age := time.Duration(0)
	for i := len(samples) - 1; i >= 0 && samples[i].primaryLSN > replayed; i-- {
		age = now.Sub(samples[i].At)
	}
	return age
}

func setBackupMetrics(b *api.Backups, keyExpiry time.Time, a *metrics.Recorder) {
	if b == nil || !b.On {
		return
	}
	setTime := func(name string, t time.Time) {
		if !t.IsZero() {
			a.Set(name, float64(t.Unix()))
		}
	}
	last, waiting := b.Since, 0.0
	if b.Last != nil {
		last = b.Last.Ended
	}
	if b.Waiting > 0 {
		waiting = time.Since(b.WaitingSince).Seconds()
	}
	setTime("pgha_backup_last_success_timestamp_seconds", last)
	setTime("pgha_backup_restorable_from_timestamp_seconds", b.From)
	setTime("pgha_backup_restorable_to_timestamp_seconds", b.To)
	setTime("pgha_backup_key_expiry_timestamp_seconds", keyExpiry)
	a.Set("pgha_backup_size_bytes", float64(b.Stored))
	a.SetBool("pgha_backup_overdue", b.Late(time.Now()) > 0)
	a.SetBool("pgha_backup_store_up", !b.Away)
	a.Set("pgha_backup_wal_waiting_seconds", waiting)
	if b.DiskLasts > 0 {
		a.Set("pgha_backup_disk_lasts_seconds", b.DiskLasts.Seconds())
	}
	a.Set("pgha_backup_wal_gaps", float64(len(b.Gaps)))
	lastSuccess := b.Check.Whole()
	if lastSuccess.IsZero() {
		lastSuccess = b.Since
	}
	setTime("pgha_backup_check_last_success_timestamp_seconds", lastSuccess)
	if c := b.Check; c != nil {
		a.SetBool("pgha_backup_check_ok", c.Problem == "")
		if c.Duration > 0 {
			a.Set("pgha_backup_check_duration_seconds", c.Duration.Seconds())
		}
	}
}

func setStatsMetrics(s postgres.Stats, a *metrics.Recorder) {
	for state, count := range map[string]int{
		"active": s.Connections.Active, "idle": s.Connections.Idle,
		"idle_in_transaction": s.Connections.IdleInTransaction, "other": s.Connections.Other,
	} {
		a.Set("pgha_postgres_connections", float64(count), state)
	}
	a.Set("pgha_postgres_connections_max", float64(s.ConnectionsMax))
	a.Set("pgha_postgres_commits_total", float64(s.Commits))
	a.Set("pgha_postgres_rollbacks_total", float64(s.Rollbacks))
	a.Set("pgha_postgres_deadlocks_total", float64(s.Deadlocks))
	a.Set("pgha_postgres_locks_waiting", float64(s.LocksWaiting))
	a.Set("pgha_postgres_oldest_transaction_seconds", s.OldestTransaction.Seconds())
	a.Set("pgha_postgres_wraparound_age", float64(s.WraparoundAge))
	a.Set("pgha_postgres_blocks_read_total", float64(s.BlocksRead))
	a.Set("pgha_postgres_blocks_hit_total", float64(s.BlocksHit))
	a.Set("pgha_postgres_temp_bytes_total", float64(s.TempBytes))
	a.Set("pgha_postgres_checksum_failures_total", float64(s.ChecksumFailures))
	a.Set("pgha_postgres_checkpoints_total", float64(s.CheckpointsTimed), "timed")
	a.Set("pgha_postgres_checkpoints_total", float64(s.CheckpointsRequested), "requested")
	a.Set("pgha_postgres_wal_archived_total", float64(s.Archived))
	a.Set("pgha_postgres_wal_archive_failures_total", float64(s.ArchiveFails))
	a.SetBool("pgha_postgres_wal_archive_failing", s.ArchiveFailing)
	for _, slot := range s.Slots {
		a.SetBool("pgha_postgres_slot_active", slot.Active, slot.Name)
		a.Set("pgha_postgres_slot_retained_bytes", float64(slot.Retained), slot.Name)
	}
}

package daemon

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
	// statsTimeout leaves a scrape the time to say that PostgreSQL was silent.
	statsTimeout = 1500 * time.Millisecond
)

// measurer reads what only data nodes have.
type measurer struct {
	n *Daemon
}

func (m *measurer) postgres(ctx context.Context, a *metrics.Answer) error {
	p := m.n.watcher.Latest()
	role := map[postgres.Kind]string{postgres.Primary: api.Primary, postgres.Recovery: api.Replica}[p.Kind]
	a.Is("pgha_postgres_up", role != "")
	a.OneOf("pgha_postgres_role", role, api.Primary, api.Replica)
	if role == "" {
		a.Is("pgha_postgres_scrape_ok", false)
		return nil // that PostgreSQL is down is an answer
	}
	m.replication(p, a)
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	s, err := m.n.keeper.Stats.Stats(ctx)
	a.Is("pgha_postgres_scrape_ok", err == nil)
	if err != nil {
		return err
	}
	setStats(s, a)
	if role == api.Primary {
		setBackups(m.n.World().Backups.With(m.n.backups.ArchiveReport(true), time.Now()), m.n.backups.KeyExpiry(), a)
	}
	if sizes := m.n.keeper.Sizes(); sizes != nil {
		a.Set("pgha_postgres_wal_directory_bytes", float64(sizes.WAL))
		for _, d := range sizes.Databases {
			a.Set("pgha_postgres_database_size_bytes", float64(d.Bytes), d.Name)
		}
	}
	return nil
}

// replication tells how far a server is that has answered.
func (m *measurer) replication(p postgres.Probe, a *metrics.Answer) {
	if p.Timeline > 0 {
		a.Set("pgha_postgres_timeline", float64(p.Timeline))
	}
	if at := cmp.Or(p.WriteLSN, p.ReceivedLSN); at > 0 {
		a.Set("pgha_postgres_wal_position_bytes", float64(at))
	}
	if p.Kind == postgres.Primary {
		for _, name := range []string{"pgha_postgres_lag_bytes", "pgha_postgres_replay_lag_bytes", "pgha_postgres_lag_seconds"} {
			a.Set(name, 0)
		}
		for name, lag := range standbys(p.Replicas, m.n.World().Members) {
			a.Set("pgha_postgres_standby_lag_bytes", float64(lag), name)
		}
		return
	}
	if lag := behind(p.ReceivedLSN, m.n.Peers.Lately()); lag >= 0 {
		a.Set("pgha_postgres_lag_bytes", float64(lag))
	}
	if p.ReplayedLSN > 0 {
		a.Set("pgha_postgres_replay_lag_bytes", float64(p.ReceivedLSN-p.ReplayedLSN))
		a.Set("pgha_postgres_lag_seconds", dataAge(m.n.History(), p.ReplayedLSN, time.Now()).Seconds())
	}
}

// standbys returns the known lags of the members that follow a primary, by name. One that
// has two connections for a moment lags as little as the better of them. Others who read
// its WAL, as subscribers do, take over from nobody.
func standbys(replicas []postgres.Replica, members []cluster.Member) map[string]int64 {
	out := map[string]int64{}
	for _, r := range replicas {
		if r.LagBytes < 0 || r.State == "backup" || !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == r.Name }) {
			continue
		}
		if was, ok := out[r.Name]; !ok || r.LagBytes < was {
			out[r.Name] = r.LagBytes
		}
	}
	return out
}

// dataAge is for how long the primary has been ahead of what a replica has replayed,
// by the samples; 0 when it was not at the last.
func dataAge(samples []measurement, replayed uint64, now time.Time) time.Duration {
	age := time.Duration(0)
	for i := len(samples) - 1; i >= 0 && samples[i].head > replayed; i-- {
		age = now.Sub(samples[i].At)
	}
	return age
}

func setBackups(b *api.Backups, keyEnds time.Time, a *metrics.Answer) {
	if b == nil || !b.On {
		return
	}
	at := func(name string, t time.Time) {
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
	at("pgha_backup_last_success_timestamp_seconds", last)
	at("pgha_backup_restorable_from_timestamp_seconds", b.From)
	at("pgha_backup_restorable_to_timestamp_seconds", b.To)
	at("pgha_backup_key_expiry_timestamp_seconds", keyEnds)
	a.Set("pgha_backup_size_bytes", float64(b.Stored))
	a.Is("pgha_backup_overdue", b.Late(time.Now()) > 0)
	a.Is("pgha_backup_store_up", !b.Away)
	a.Set("pgha_backup_wal_waiting_seconds", waiting)
	if b.DiskLasts > 0 {
		a.Set("pgha_backup_disk_lasts_seconds", b.DiskLasts.Seconds())
	}
	a.Set("pgha_backup_wal_gaps", float64(len(b.Gaps)))
	whole := b.Check.Whole()
	if whole.IsZero() {
		whole = b.Since
	}
	at("pgha_backup_check_last_success_timestamp_seconds", whole)
	if c := b.Check; c != nil {
		a.Is("pgha_backup_check_ok", c.Problem == "")
		if c.Duration > 0 {
			a.Set("pgha_backup_check_duration_seconds", c.Duration.Seconds())
		}
	}
}

func setStats(s postgres.Stats, a *metrics.Answer) {
	for state, count := range map[string]int{
		"active": s.Connections.Active, "idle": s.Connections.Idle, "idle_in_transaction": s.Connections.IdleInTransaction, "other": s.Connections.Other,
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
	a.Is("pgha_postgres_wal_archive_failing", s.ArchiveFailing)
	for _, slot := range s.Slots {
		a.Is("pgha_postgres_slot_active", slot.Active, slot.Name)
		a.Set("pgha_postgres_slot_retained_bytes", float64(slot.Retained), slot.Name)
	}
}

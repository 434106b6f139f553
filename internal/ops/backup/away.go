package backup

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/node"
)

const (
	// diskFull is how much of the disk of WAL may be in use, in percent, before a store
	// that is away costs backups instead of the database.
	diskFull = 85
	// diskLast is from when on nothing else is tried first.
	diskLast = 95
	// diskFills is from when on it is told how long the rest lasts.
	diskFills = 70
	// fillsAfter is how long WAL has to have waited: a store may be away for a moment.
	fillsAfter = 2 * time.Minute
	// diskOfWAL is how much of it has to wait for the store, in percent: to give up less
	// would not help.
	diskOfWAL = 5
	// maxLasts is as good as for ever.
	maxLasts = 365 * 24 * time.Hour
	// awayFor is for how long WAL has waited where a store counts as away.
	awayFor = 30 * time.Second
)

// decidePause says whether WAL is no longer kept for a store that is away. A database that
// stops because its disk is full is the worse loss; a full backup closes the gap later.
// waiting is how much WAL has not been stored, free what the disk has left, of total.
func decidePause(waiting, free, total uint64) bool {
	return total > 0 && total-min(free, total) >= total/100*diskFull && waiting >= total/100*diskOfWAL
}

// decideLasts says how long it takes until WAL is given up, at the rate at which it has piled
// up since the store is away; 0: there is room.
func decideLasts(waiting uint64, since time.Duration, free, total uint64) time.Duration {
	used, full := total-min(free, total), total/100*diskFull
	if waiting == 0 || since < fillsAfter || used < total/100*diskFills {
		return 0
	}
	lasts := since.Seconds() * float64(full-min(used, full)) / float64(waiting)
	return time.Duration(min(max(lasts, 1), maxLasts.Seconds())) * time.Second
}

// lasts is decideLasts for this node's disk.
func (b *Backups) lasts(r *api.ArchiveReport) time.Duration {
	if r.Waiting == 0 {
		return 0
	}
	free, total, err := host.DiskFree(filepath.Join(b.n.Config.Postgres.DataDir, "pg_wal"))
	if err != nil {
		return 0 // PostgreSQL has other worries then
	}
	return decideLasts(uint64(r.Waiting)*segmentSize(b.n.Config.Postgres.DataDir), time.Since(r.Since), free, total)
}

// KeepRoom gives up WAL that fills the disk while the store is away, and has it kept again
// when the store answers. It waits for no backup.
func (b *Backups) KeepRoom(ctx context.Context, owns func() bool) error {
	var tried time.Time
	for node.Each(ctx, keepEvery) {
		v, rev := b.stored.get()
		switch {
		case b.yields() && owns():
			b.giveWay(ctx, v, rev)
		case !v.On || !owns():
		case !v.Paused:
			b.pause(ctx, v, rev)
		case time.Since(tried) >= lookAgain:
			tried = time.Now()
			b.resume(ctx, v, rev)
		}
	}
	return nil
}

// pause gives up WAL that fills the disk.
func (b *Backups) pause(ctx context.Context, v stored, rev int64) {
	r, err := Waiting(b.n.Config.Postgres.DataDir)
	free, total, err2 := host.DiskFree(filepath.Join(b.n.Config.Postgres.DataDir, "pg_wal"))
	if err != nil || err2 != nil {
		return
	}
	why := fmt.Sprintf("the disk is nearly full with %d WAL files that could not be stored: they are given up, and a full backup is made as soon as the store answers", r.Waiting)
	if !decidePause(uint64(r.Waiting)*segmentSize(b.n.Config.Postgres.DataDir), free, total) {
		if !v.onDisks() || v.numberOf(b.n.Config.Name) == 0 || b.makeRoom(ctx, 1) != giveUp {
			return
		}
		why = "the disk is nearly full, and holds backups beside the database: no more WAL is kept until there is room. Make room, or name a store elsewhere: pgha backup on STORE"
	}
	v.Paused = true
	if err := b.put(ctx, v, rev); err != nil {
		b.n.Log.Warn("WAL fills the disk, and the cluster cannot be told to give it up", "err", err)
		return
	}
	if w := b.n.World().Backups; w != nil {
		seen := *w
		seen.Paused = true
		b.show(ctx, seen)
	}
	b.n.Event(api.EventFault, b.n.Config.Name, api.ActorPgha, "%s", why)
}

// resume has WAL kept again once the store answers.
func (b *Backups) resume(ctx context.Context, v stored, rev int64) {
	if v.onDisks() {
		dir := filepath.Join(b.n.Config.Postgres.DataDir, "pg_wal")
		if v.numberOf(b.n.Config.Name) > 0 {
			dir = ownDisk(b.n)
			b.makeRoom(ctx, 2) // backups that could not give way before may do so now
		}
		if free, total, err := host.DiskFree(dir); err != nil || crowded(free/2, total) { // not for a moment alone
			return
		}
	} else if _, err := b.runner(b.n.Paths.BackupConf()).Mark(ctx, storeNumber); err != nil {
		return
	}
	v.Paused, v.Since = false, time.Now().UTC().Truncate(time.Second)
	if err := b.put(ctx, v, rev); err != nil {
		b.n.Log.Warn("the store of the backups answers again, and the cluster cannot be told", "err", err)
		return
	}
	b.n.Event(api.EventFault, b.n.Config.Name, api.ActorPgha, "the store of the backups answers again: WAL is kept from now on, and a full backup follows")
}

// Succeed has this node, which is about to be promoted, archive what the former primary
// has not: it may never come back. Whatever goes wrong, the promotion goes first.
func (b *Backups) Succeed() {
	v, _ := b.stored.get()
	if !v.On || v.Paused {
		return
	}
	if v.onDisks() {
		go b.onlyAnswering(v) // the promotion does not wait
	}
	files, err := Rearchive(b.n.Config.Postgres.DataDir, b.n.Peers.Archived())
	if err != nil {
		b.n.Log.Warn("WAL that the former primary had not archived may be missing in the store", "err", err)
		return
	}
	b.n.Log.Info("archives what the former primary may not have", "files", len(files))
}

package backup

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/clocks"
	"pgha/internal/pg/pgbackrest"
)

const (
	day = 24 * time.Hour
	// minGoodFulls is the number of undamaged full backups that retention keeps, whatever their dates.
	minGoodFulls = 2
	// spikeDuration is how long a disk must be low before anything is deleted, unless it is about to fill.
	spikeDuration = 10 * time.Minute
	// minBacklogPercent is the least unarchived WAL, as a share of the disk, that is worth discarding.
	minBacklogPercent = 5
	// minGainDivisor defines the least gain that is worth a backup, as a fraction of the disk's reserve.
	minGainDivisor = 4
)

// deletionFacts is the input of [decideDeletion]. A caller fills in the reasons that it has observed; the zero value of a reason deletes
// nothing.
type deletionFacts struct {
	// backups are those of one repository, in the order in which they were taken. Their dates may be in any order.
	backups []pgbackrest.Backup
	// walBefore is the size of the archived WAL that precedes a full backup, by label. It is empty if unknown.
	walBefore map[string]int64
	// check and nodes tell of damage that a backup cannot notice.
	check *api.RestoreCheck
	nodes []api.DataState

	// The first reason is age.
	retention time.Duration
	now       time.Time
	clock     clocks.Verdict

	// The second is the space that the next backup lacks.
	shortfall int64

	// The third is the disk of this node's repository. lastRepo is set on the primary if no other repository has more room.
	repoDisk pressure
	lastRepo bool

	// The fourth is the primary's unarchived WAL.
	walDisk pressure
	backlog uint64
}

// pressure is the state of a disk without its temporary files, which vanish when their queries end or are cancelled.
type pressure struct {
	diskuse.Space
	lowFor time.Duration
}

// deletion is the result of [decideDeletion].
type deletion struct {
	// fulls are the labels of the full backups to delete, oldest first, each with its dependents and the WAL that no other backup needs.
	fulls []string
	// early is set if the reason is space and not age.
	early bool
	// discardWAL suspends archiving, so that PostgreSQL deletes WAL that no repository has.
	discardWAL bool
}

// decideDeletion decides every deletion of a backup or of WAL. It chooses the least harmful one that helps; the caller then asks again.
// The newest full backup, the newest undamaged one, and whatever the last undamaged backup needs are never deleted.
func decideDeletion(f deletionFacts) deletion {
	f.backups = decideSuspects(f.backups, f.check, f.nodes...)
	if fulls := f.expired(); len(fulls) > 0 {
		return deletion{fulls: fulls}
	}
	need, level := f.shortfall, f.repoDisk.Level()
	if level == diskuse.AboutToFill || level == diskuse.Low && f.repoDisk.lowFor >= spikeDuration {
		need = max(need, int64(f.repoDisk.Reserve()/minGainDivisor))
	}
	if fulls := f.freeing(need); len(fulls) > 0 {
		return deletion{fulls: fulls, early: true}
	}
	// A database that stops on a full disk is worse than lost WAL; a full backup closes the gap later.
	walLacksRoom := f.walDisk.Exceeds(diskuse.FullPercent) || f.walDisk.Level() == diskuse.AboutToFill ||
		f.walDisk.Exceeds(diskuse.LowPercent) && f.walDisk.lowFor >= spikeDuration
	backlogMatters := f.backlog >= f.walDisk.Total/100*minBacklogPercent
	return deletion{discardWAL: walLacksRoom && backlogMatters || f.lastRepo && level == diskuse.AboutToFill}
}

// expired returns the full backups that precede the newest good one from before the retention period.
func (f deletionFacts) expired() (labels []string) {
	if f.retention == 0 || f.clock.Suspect() || len(f.backups) == 0 || f.backups[len(f.backups)-1].Damaged {
		return nil
	}
	var earlier []string
	var latest time.Time
	for i, b := range f.backups {
		// A backup that is dated before its predecessor may be much younger than it seems.
		if !b.Stop.Before(latest) && !b.Stop.After(f.now) {
			latest = b.Stop
			if isGoodFull(b) && f.age(i) > f.retention {
				labels = earlier
			}
		}
		if b.Full && countGoodFulls(f.backups[i+1:]) >= minGoodFulls {
			earlier = append(earlier, b.Label)
		}
	}
	return labels
}

// age returns the proven age of a backup. Without a second clock, the daily backups since then are the proof: a step of the clock adds
// only one interval between them, and one interval is deducted.
func (f deletionFacts) age(index int) time.Duration {
	latest := f.backups[index].Stop
	byClock := f.now.Sub(latest)
	if f.clock.State == clocks.Confirmed {
		return byClock
	}
	byBackups := -api.BackupMaxAge
	for _, b := range f.backups[index+1:] {
		if b.Stop.After(latest) && !isFuture(b.Stop, f.now) {
			byBackups += min(b.Stop.Sub(latest), api.BackupMaxAge)
			latest = b.Stop
		}
	}
	return min(byClock, byBackups)
}

// freeing returns the fewest of the oldest unprotected full backups that free need bytes, or nil if even all of them would not.
func (f deletionFacts) freeing(need int64) (labels []string) {
	if need <= 0 {
		return nil
	}
	fulls := slices.DeleteFunc(slices.Clone(f.backups), func(b pgbackrest.Backup) bool { return !b.Full })
	protected := f.protected()
	var files, wal int64
	for i, full := range fulls {
		if i == len(fulls)-1 || slices.Contains(protected, full.Label) {
			continue
		}
		if len(labels) == i { // an earlier backup that stays would keep the WAL
			wal = f.walBefore[fulls[i+1].Label]
		}
		labels = append(labels, full.Label)
		for _, b := range f.backups {
			if b.Label == full.Label || slices.Contains(b.DependsOn, full.Label) {
				files += b.StoredSize
			}
		}
		if files+wal >= need {
			return labels
		}
	}
	return nil
}

// protected returns the labels of the last undamaged full backup and of the backups that the last undamaged backup needs.
func (f deletionFacts) protected() []string {
	var full string
	var needed []string
	for _, b := range f.backups {
		if isGoodFull(b) {
			full = b.Label
		}
		if !b.Damaged {
			needed = b.DependsOn
		}
	}
	return append([]string{full}, needed...)
}

func isGoodFull(b pgbackrest.Backup) bool { return b.Full && !b.Damaged }

func countGoodFulls(backups []pgbackrest.Backup) (count int) {
	for _, b := range backups {
		if isGoodFull(b) {
			count++
		}
	}
	return count
}

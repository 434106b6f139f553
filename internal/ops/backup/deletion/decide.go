package deletion

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/clocks"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/pg/pgbackrest"
)

const (
	// minGoodFulls is the number of undamaged full backups that retention keeps, whatever their dates.
	minGoodFulls = 2
	// spikeDuration is how long a disk must be low before anything is deleted, unless it is about to fill.
	spikeDuration = 10 * time.Minute
	// minBacklogPercent is the least unarchived WAL, as a share of the disk, that is worth discarding.
	minBacklogPercent = 5
	// minGainDivisor defines the least gain that is worth a backup, as a fraction of the disk's reserve.
	minGainDivisor = 4
)

// Facts is the input of [Decide]. A caller fills in the reasons that it has observed; the zero value of a reason deletes
// nothing.
type Facts struct {
	// backups are those of one repository, in the order in which they were taken. Their dates may be in any order.
	backups []pgbackrest.Backup
	// walBefore is the size of the archived WAL that precedes a full backup, by label. It is empty if unknown.
	walBefore map[string]int64
	// evidence tells of damage that a backup cannot notice.
	evidence pgbackrest.Evidence
	// lineage tells which of them can restore the current timeline.
	lineage lineage
	// readers are the claims of all nodes. repoScratch and walScratch are this node's scratch claims on the two disks below.
	readers                 []reader
	RepoScratch, WalScratch []api.Claim

	// The first reason is age.
	Retention time.Duration
	Now       time.Time
	Clock     clocks.Verdict

	// The second is the space that the next backup lacks.
	Shortfall int64

	// The third is the disk of this node's repository. lastRepo is set on the primary if no other repository has more room.
	RepoDisk Pressure
	LastRepo bool

	// The fourth is the primary's unarchived WAL.
	WalDisk Pressure
	Backlog uint64
}

// Pressure is the state of a disk without its temporary files, which vanish when their queries end or are cancelled.
type Pressure struct {
	diskuse.Space
	LowFor time.Duration
}

// Decision is the result of [Decide].
type Decision struct {
	// fulls are the labels of the full backups to delete, oldest first, each with its dependents and the WAL that no other backup needs.
	fulls []string
	// early is set if the reason is space and not age.
	early bool
	// discardWAL suspends archiving, so that PostgreSQL deletes WAL that no repository has.
	DiscardWAL bool
	// giveUp is scratch work that must end before anything is deleted.
	GiveUp *api.Claim
	// keptFor is the work because of which backups stay that would otherwise be deleted.
	keptFor *reader
}

// Decide decides every deletion of a backup or of WAL. It chooses the least harmful one that helps; the caller then asks again.
// The newest full backup and the [Facts.protected] ones are never deleted.
func Decide(f Facts) Decision {
	f.backups = decideSuspects(f.backups, f.evidence)
	if fulls := f.expired(); len(fulls) > 0 {
		unread, keptFor := f.withoutRead(fulls, false)
		return Decision{fulls: unread, keptFor: keptFor}
	}
	need, level := f.Shortfall, f.RepoDisk.Level()
	isPressed := level == diskuse.AboutToFill || level == diskuse.Low && f.RepoDisk.LowFor >= spikeDuration
	if isPressed {
		need = max(need, int64(f.RepoDisk.Reserve()/minGainDivisor))
	}
	walIsFull, reposAreFull := f.backlogFillsDisk(), f.LastRepo && level == diskuse.AboutToFill
	isUrgent := walIsFull || level == diskuse.AboutToFill
	fulls := f.freeing(need)
	unread, keptFor := f.withoutRead(fulls, isUrgent)
	switch {
	case len(f.RepoScratch) > 0 && (reposAreFull || isPressed && len(fulls) > 0):
		return Decision{GiveUp: &f.RepoScratch[0]}
	case len(f.RepoScratch) > 0 && len(fulls) > 0: // the next backup can wait for a restore
		return Decision{keptFor: &reader{Claim: f.RepoScratch[0]}}
	case len(f.WalScratch) > 0 && walIsFull:
		return Decision{GiveUp: &f.WalScratch[0]}
	case len(unread) > 0 && (keptFor == nil || isPressed): // a part would not make the next backup fit
		return Decision{fulls: unread, early: true}
	case keptFor != nil && keptFor.Scratch && isUrgent:
		return Decision{GiveUp: &keptFor.Claim}
	}
	return Decision{DiscardWAL: walIsFull || reposAreFull, keptFor: keptFor}
}

// withoutRead cuts a list of full backups at the first one that a reader needs, and returns that reader. It prefers one that cannot be
// given up. In an emergency, a merely presumed claim does not count.
func (f Facts) withoutRead(fulls []string, isUrgent bool) (unread []string, keptFor *reader) {
	all := slices.DeleteFunc(slices.Clone(f.backups), func(b pgbackrest.Backup) bool { return !b.Full })
	for i, label := range fulls {
		next := all[slices.IndexFunc(all, func(b pgbackrest.Backup) bool { return b.Label == label })+1] // the newest is never listed
		for _, r := range f.readers {
			if r.needs(next) && !(r.presumed && isUrgent) && (keptFor == nil || !r.Scratch) {
				keptFor = &r
			}
		}
		if keptFor != nil {
			return fulls[:i], keptFor
		}
	}
	return fulls, nil
}

// backlogFillsDisk reports whether unarchived WAL must go.
func (f Facts) backlogFillsDisk() bool {
	// A database that stops on a full disk is worse than lost WAL; a full backup closes the gap later.
	walLacksRoom := f.WalDisk.Exceeds(diskuse.FullPercent) || f.WalDisk.Level() == diskuse.AboutToFill ||
		f.WalDisk.Exceeds(diskuse.LowPercent) && f.WalDisk.LowFor >= spikeDuration
	backlogMatters := f.Backlog >= f.WalDisk.Total/100*minBacklogPercent
	return walLacksRoom && backlogMatters
}

// expired returns the full backups that precede the newest good one from before the retention period.
func (f Facts) expired() (labels []string) {
	if f.Retention == 0 || f.Clock.Suspect() || len(f.backups) == 0 || f.backups[len(f.backups)-1].Damaged {
		return nil
	}
	protected := f.protected()
	var earlier []string
	var latest time.Time
	for i, b := range f.backups {
		// A backup that is dated before its predecessor may be much younger than it seems.
		if !b.Stop.Before(latest) && !b.Stop.After(f.Now) {
			latest = b.Stop
			if isGoodFull(b) && f.age(i) > f.Retention {
				labels = earlier
			}
		}
		if b.Full && countGoodFulls(f.backups[i+1:]) >= minGoodFulls && !slices.Contains(protected, b.Label) {
			earlier = append(earlier, b.Label)
		}
	}
	return labels
}

// age returns the proven age of a backup. Without a second clock, the daily backups since then are the proof: a step of the clock adds
// only one interval between them, and one interval is deducted.
func (f Facts) age(index int) time.Duration {
	latest := f.backups[index].Stop
	byClock := f.Now.Sub(latest)
	if f.Clock.State == clocks.Confirmed {
		return byClock
	}
	byBackups := -api.BackupMaxAge
	for _, b := range f.backups[index+1:] {
		if b.Stop.After(latest) && !dates.IsFuture(b.Stop, f.Now) {
			byBackups += min(b.Stop.Sub(latest), api.BackupMaxAge)
			latest = b.Stop
		}
	}
	return min(byClock, byBackups)
}

// freeing returns the fewest of the oldest unprotected full backups that free need bytes, or nil if even all of them would not.
func (f Facts) freeing(need int64) (labels []string) {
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

// protected returns the labels of the last good backups of the current timeline, and of any timeline: an undo may need those.
func (f Facts) protected() []string {
	return append(decideNeeded(f.backups, f.lineage), lastGood(f.backups)...)
}

// lastGood returns the labels of the last undamaged full backup and of the backups that the last undamaged backup needs.
func lastGood(backups []pgbackrest.Backup) []string {
	var full string
	var needed []string
	for _, b := range backups {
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

// decideSuspects returns the backups as retention must see them: a suspect one counts as damaged. If no full backup is left, the one that
// a restore would try first is exempt.
func decideSuspects(backups []pgbackrest.Backup, evidence pgbackrest.Evidence) []pgbackrest.Backup {
	backups = evidence.Mark(backups)
	best := slices.IndexFunc(backups, func(b pgbackrest.Backup) bool { return isGoodFull(b) && !b.Unrestorable })
	for i, b := range backups {
		backups[i].Damaged = b.IsSuspect()
	}
	if best >= 0 && countGoodFulls(backups) == 0 {
		backups[best].Damaged = false
	}
	return backups
}

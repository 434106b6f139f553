package deletion

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/clocks"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

const (
	// minGoodFulls is the number of undamaged full backups that retention keeps, whatever their dates.
	minGoodFulls = 2
	// spikeDuration is how long a disk must be low before anything is deleted, unless it is about to fill.
	spikeDuration = 10 * time.Minute
	// minGainDivisor spares backups whose deletion would hardly relieve a disk: it must free the disk's reserve divided by this.
	minGainDivisor = 4
)

// Facts is the input of [Decide]. A caller fills in the reasons for a deletion that it has observed; the zero value of a reason deletes
// nothing. The [Deleter] fills in the unexported fields.
type Facts struct {
	// backups are those of one repository, in the order in which they were taken. Their dates may be in any order.
	backups []pgbackrest.Backup
	// walBefore is the size of the archived WAL that precedes a full backup, by label. It is empty if unknown.
	walBefore map[string]int64
	// evidence tells of damage that a backup cannot notice.
	evidence pgbackrest.Evidence
	// lineage tells which backups can restore the current timeline.
	lineage lineage
	// readers are the claims of all nodes on backups.
	readers []reader

	// RepoScratch and WALScratch are this node's scratch work on RepoDisk and WALDisk: work such as a restore check, which can be
	// repeated and is therefore given up before a backup or WAL is deleted.
	RepoScratch, WALScratch []api.Claim

	// The first reason is age. Clock says whether Now can be trusted.
	Retention time.Duration
	Now       time.Time
	Clock     clocks.Verdict

	// The second is the number of bytes that the next backup lacks.
	Shortfall int64

	// The third is the disk of this node's repository. LastRepo is set on the primary if no other repository has more room.
	RepoDisk Pressure
	LastRepo bool

	// The fourth is the primary's disk, with Backlog bytes of unarchived WAL.
	WALDisk Pressure
	Backlog uint64
}

// Pressure is the state of a disk without its temporary files, which vanish when their queries end or are cancelled.
type Pressure struct {
	diskuse.Space
	LowFor time.Duration // how long the disk has been short of space
}

// Decision is the result of [Decide].
type Decision struct {
	// fulls are the labels of the full backups to delete, oldest first, each with its dependents and the WAL that no other backup needs.
	fulls []string
	// early is set if the reason is space and not age.
	early bool
	// DiscardWAL suspends archiving, so that PostgreSQL deletes WAL that no repository has.
	DiscardWAL bool
	// GiveUp is scratch work that must end before anything is deleted.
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
	return f.decideForSpace()
}

// decideForSpace frees space in the order of harm: first scratch work, then old backups, and last unarchived WAL.
func (f Facts) decideForSpace() Decision {
	repoDiskFills := f.RepoDisk.Level() == diskuse.AboutToFill
	repoDiskStaysLow := f.RepoDisk.Level() == diskuse.Low && f.RepoDisk.LowFor >= spikeDuration
	repoDiskNeedsSpace := repoDiskFills || repoDiskStaysLow
	allReposFill := f.LastRepo && repoDiskFills
	walDiskFills := f.backlogFillsDisk()
	isUrgent := walDiskFills || repoDiskFills

	need := f.Shortfall
	if repoDiskNeedsSpace {
		need = max(need, int64(f.RepoDisk.Reserve()/minGainDivisor))
	}
	fulls := f.freeing(need)
	unread, keptFor := f.withoutRead(fulls, isUrgent)
	hasRepoScratch := len(f.RepoScratch) > 0
	diskCostsBackups := repoDiskNeedsSpace && len(fulls) > 0
	// Deleting only the backups that no reader needs relieves a disk, but would not make the next backup fit.
	deletionHelps := len(unread) > 0 && (keptFor == nil || repoDiskNeedsSpace)

	switch {
	case hasRepoScratch && (allReposFill || diskCostsBackups):
		return Decision{GiveUp: &f.RepoScratch[0]}
	case hasRepoScratch && len(fulls) > 0: // only the next backup needs the space, and it can wait for the end of that work
		return Decision{keptFor: &reader{Claim: f.RepoScratch[0]}}
	case len(f.WALScratch) > 0 && walDiskFills:
		return Decision{GiveUp: &f.WALScratch[0]}
	case deletionHelps:
		return Decision{fulls: unread, early: true}
	case keptFor != nil && keptFor.Scratch && isUrgent:
		return Decision{GiveUp: &keptFor.Claim}
	}
	return Decision{DiscardWAL: walDiskFills || allReposFill, keptFor: keptFor}
}

// withoutRead cuts a list of full backups at the first one that a reader needs, and returns that reader. It prefers one that cannot be
// given up. In an emergency, a merely presumed claim does not count.
func (f Facts) withoutRead(fulls []string, isUrgent bool) (unread []string, keptFor *reader) {
	all := slices.DeleteFunc(slices.Clone(f.backups), func(b pgbackrest.Backup) bool { return !b.Full })
	for i, label := range fulls {
		index := slices.IndexFunc(all, func(b pgbackrest.Backup) bool { return b.Label == label })
		next := all[index+1] // it exists, because fulls never has the newest
		for _, r := range f.readers {
			isIgnored := r.presumed && isUrgent
			isPreferred := keptFor == nil || !r.Scratch
			if r.needs(next) && !isIgnored && isPreferred {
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
	isNearlyFull := f.WALDisk.Exceeds(diskuse.FullPercent) || f.WALDisk.Level() == diskuse.AboutToFill
	staysLow := f.WALDisk.Exceeds(diskuse.LowPercent) && f.WALDisk.LowFor >= spikeDuration
	backlogMatters := f.Backlog >= f.WALDisk.Total/100*settings.MinBacklogPercent
	return (isNearlyFull || staysLow) && backlogMatters
}

// expired returns the full backups that precede the newest good one from before the retention period.
func (f Facts) expired() (labels []string) {
	if f.Retention == 0 || len(f.backups) == 0 {
		return nil
	}
	if newest := f.backups[len(f.backups)-1]; newest.Damaged || f.Clock.Suspect() {
		return nil
	}
	protected := f.protected()
	var dispensable []string // the full backups before b that may go if b covers the retention period
	var latest time.Time
	for i, b := range f.backups {
		// A backup that is dated before its predecessor may be much younger than it seems.
		hasCredibleDate := !b.Stop.Before(latest) && !b.Stop.After(f.Now)
		if hasCredibleDate {
			latest = b.Stop
			if isGoodFull(b) && f.age(i) > f.Retention {
				labels = dispensable
			}
		}
		hasSuccessors := countGoodFulls(f.backups[i+1:]) >= minGoodFulls
		if b.Full && hasSuccessors && !slices.Contains(protected, b.Label) {
			dispensable = append(dispensable, b.Label)
		}
	}
	return labels
}

// age returns the proven age of a backup. If no other member confirms the clock, a step of that clock could make every backup look old.
// The age is then the sum of the intervals between the later backups, each limited to the normal one. A step adds at most one such
// interval, so one is deducted.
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
		if allEarlierGo := len(labels) == i; allEarlierGo { // an earlier backup that stays would keep the WAL
			wal = f.walBefore[fulls[i+1].Label]
		}
		labels = append(labels, full.Label)
		for _, b := range f.backups {
			if isOrNeeds(b, full.Label) {
				files += b.StoredSize
			}
		}
		if files+wal >= need {
			return labels
		}
	}
	return nil
}

// protected returns the labels of the last good backups of the current timeline, and of any timeline, because the undo of a restore may
// need those.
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

// isOrNeeds reports whether b is deleted together with the backup that has the label.
func isOrNeeds(b pgbackrest.Backup, label string) bool {
	return b.Label == label || slices.Contains(b.DependsOn, label)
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

// decideSuspects returns the backups as retention must see them: a suspect one counts as damaged. If that would leave no good full
// backup, the oldest one that may still be restorable counts as good, so that it is protected.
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

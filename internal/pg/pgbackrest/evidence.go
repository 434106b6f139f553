package pgbackrest

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"pgha/internal/base/wal"
)

// Cause is the kind of a [Suspicion].
type Cause string

// The first two concern the backups of a period, the third its WAL, and the others one backup or one WAL file.
const (
	DamagedSource  Cause = "damaged_source"
	FailedCheck    Cause = "failed_check"
	DamagedPrimary Cause = "damaged_primary"
	DamagedBackup  Cause = "damaged_backup"
	DamagedWAL     Cause = "damaged_wal"
	// CopiedDatabase means that a restore of the backup gets a database wrong, and UncheckedCopy that it may: see [FindWrongCopies].
	CopiedDatabase Cause = "copied_database"
	UncheckedCopy  Cause = "unchecked_copy"
)

var knownCauses = []Cause{DamagedSource, FailedCheck, DamagedPrimary, DamagedBackup, DamagedWAL, CopiedDatabase, UncheckedCopy}

// Suspicion is one reason to distrust backups or WAL. Its times are Unix seconds, like those of backups.
type Suspicion struct {
	Cause Cause `json:"cause"`
	// At is when it was last known to hold. A period ends then; 0 means that it has not ended.
	At int64 `json:"at,omitzero"`
	// Source is the node from which the backups of a period were read; "" means any. Since is the last sign of intact data.
	Source string `json:"source,omitzero"`
	Since  int64  `json:"since,omitzero"`
	// Label and StopLSN identify a backup, also in a copy of its repository.
	Label   string `json:"label,omitzero"`
	StopLSN uint64 `json:"stop_lsn,omitzero"`
	// Repo, Archive and WAL identify a WAL file.
	Repo    int    `json:"repo,omitzero"`
	Archive string `json:"archive,omitzero"`
	WAL     string `json:"wal,omitzero"`
}

// SuspectPeriod suspects a node's backups since a time, which is zero if its data is not known to have ever been intact.
func SuspectPeriod(cause Cause, source string, since time.Time) Suspicion {
	return Suspicion{Cause: cause, Source: source, Since: max(since.Unix(), 0)}
}

// SuspectFiles says that a backup cannot be restored.
func SuspectFiles(b Backup) Suspicion { return SuspectBackup(DamagedBackup, b) }

// SuspectBackup suspects one backup.
func SuspectBackup(cause Cause, b Backup) Suspicion {
	return Suspicion{Cause: cause, Label: b.Label, StopLSN: b.StopLSN}
}

// Evidence is what is known against backups and WAL. Nothing is ever withdrawn, so its copies can be merged in any order.
type Evidence []Suspicion

// maxSuspicions bounds the stored evidence for each cause, so that many damaged files displace no period.
const maxSuspicions = 100

// Dated returns the evidence as of a time, which ends its periods.
func (e Evidence) Dated(at time.Time) Evidence {
	e = slices.Clone(e)
	for i := range e {
		e[i].At = at.Unix()
	}
	return e
}

// Merge returns the union of dated evidence, newest first.
func (e Evidence) Merge(other Evidence) (out Evidence) {
	all := slices.Concat(e, other)
	slices.SortFunc(all, func(a, b Suspicion) int {
		return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(fmt.Sprint(b), fmt.Sprint(a)))
	})
	seen, counts := map[Suspicion]bool{}, map[Cause]int{}
	for _, s := range all {
		subject := s
		subject.At = 0
		if !seen[subject] && counts[s.Cause] < maxSuspicions {
			seen[subject] = true
			counts[s.Cause]++
			out = append(out, s)
		}
	}
	return out
}

// DamagedWAL returns the damaged files of one archive.
func (e Evidence) DamagedWAL(repo int, archive string) (files []wal.Segment) {
	for _, s := range e {
		if file, err := wal.ParseSegment(s.WAL); err == nil && s.Repo == repo && s.Archive == archive {
			files = append(files, file)
		}
	}
	return files
}

// Mark returns the backups with what is known against each. They must be in the order in which they were taken.
func (e Evidence) Mark(backups []Backup) []Backup {
	backups = slices.Clone(backups)
	latest := map[int]int64{} // by repository; after a slow clock, a later backup has an earlier date
	for i, b := range backups {
		latest[b.Repo] = max(latest[b.Repo], b.Stop.Unix())
		b = e.decideSuspect(b, latest[b.Repo])
		for _, base := range backups[:i] {
			if base.Repo == b.Repo && base.Suspect != "" && slices.Contains(b.DependsOn, base.Label) {
				b.Suspect = cmp.Or(b.Suspect, "it needs the suspect backup "+base.Label)
				b.Unrestorable = b.Unrestorable || base.Unrestorable
			}
		}
		backups[i] = b
	}
	return backups
}

// decideSuspect marks one backup, without regard to those that it needs.
func (e Evidence) decideSuspect(b Backup, ended int64) Backup {
	for _, s := range e {
		isNamed := s.Label == b.Label && s.StopLSN == b.StopLSN
		switch {
		case s.Cause == DamagedBackup && isNamed:
			b.Suspect, b.Unrestorable = "its files are damaged", true
		case s.Cause == CopiedDatabase && isNamed:
			b.Suspect = cmp.Or(b.Suspect, "a database was copied or moved during it, and would be restored with wrong rows")
		case s.Cause == UncheckedCopy && isNamed:
			b.Suspect = cmp.Or(b.Suspect, "pgha could not check whether a database was copied or moved during it")
		case s.Cause == DamagedSource && s.covers(b, ended):
			b.Suspect = cmp.Or(b.Suspect, "it may have the damage that was found on "+s.Source)
		case s.Cause == FailedCheck && s.covers(b, ended):
			b.Suspect = cmp.Or(b.Suspect, "it may have the damage that a restore check found")
		case s.Cause == DamagedPrimary && s.outlasts(b.Start) && (b.LaterDamage.Cause == "" || s.Since < b.LaterDamage.Since):
			b.LaterDamage = s
		}
	}
	for _, file := range e.DamagedWAL(b.Repo, b.Archive) {
		name := file.String()
		if name < b.From.String() {
			continue
		}
		b.DamagedWAL = min(name, cmp.Or(b.DamagedWAL, name))
		if name <= b.To.String() {
			b.Suspect, b.Unrestorable = "its own WAL is damaged", true
		}
	}
	return b
}

// MayDependOn reports whether a node's damage can reach the backup. A replica's backup takes the names and sizes of the files from the
// primary, and so lacks what is truncated or missing there.
func (b Backup) MayDependOn(node string) bool {
	return b.Primary == "" || node == b.Primary || node == b.Source
}

// covers reports whether a backup may have read the source during the period.
func (s Suspicion) covers(b Backup, ended int64) bool {
	mayBeSource := s.Source == "" || b.MayDependOn(s.Source)
	return mayBeSource && ended > s.Since && s.outlasts(b.Start)
}

func (s Suspicion) outlasts(t time.Time) bool { return s.At == 0 || t.Unix() < s.At }

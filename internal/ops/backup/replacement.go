package backup

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// replacementDelay lets a repair or an operator's own backup, which often follow a finding at once, go first.
const replacementDelay = time.Minute

// decideSourceIntact reports whether a backup on a node would read data without known damage. "" is the node that [decideNode] chooses.
// Any backup may read the primary's files.
func decideSourceIntact(w node.World, name string) bool {
	primary := w.Data[w.View.Leader]
	if b := w.Backups; b != nil && b.Check != nil && b.Check.Damaged && !primary.Intact.After(b.Check.Started) {
		return false // the live data may have the same damage
	}
	return !primary.IsDamaged() && !w.Data[name].IsDamaged()
}

// replacement schedules one full backup after a repository's newest backup has become suspect. If that one is suspect too, more would
// not help until the evidence changes.
type replacement struct {
	usefulSince time.Time
	taken       bool
}

func (r *replacement) isDue(newest *api.Backup, sourceIsIntact bool, now time.Time) bool {
	switch {
	case newest == nil || !newest.IsSuspect():
		*r = replacement{}
	case !sourceIsIntact || r.taken:
		r.usefulSince = time.Time{}
	case r.usefulSince.IsZero():
		r.usefulSince = now
	}
	return !r.usefulSince.IsZero() && now.Sub(r.usefulSince) >= replacementDelay
}

// noteEvidence allows another backup after a new finding. A backup of intact data can add only a finding about a copied database.
// That one does not count, because an application that keeps copying would cause backups without end.
func (r *replacement) noteEvidence(before, now pgbackrest.Evidence) {
	isAboutCopy := func(s pgbackrest.Suspicion) bool {
		return s.Cause == pgbackrest.CopiedDatabase || s.Cause == pgbackrest.UncheckedCopy
	}
	before, now = slices.DeleteFunc(slices.Clone(before), isAboutCopy), slices.DeleteFunc(slices.Clone(now), isAboutCopy)
	r.taken = r.taken && slices.Equal(before, now)
}

// hasSuspectBase reports whether an incremental backup on this node would be suspect, and a full one would not.
func (m *Manager) hasSuspectBase(ctx context.Context, engine Engine, repo int) bool {
	if w := m.n.World(); len(w.Evidence) == 0 || !decideSourceIntact(w, m.n.Config.Name) {
		return false
	}
	info, err := readRepoInfo(ctx, engine, repo)
	backups := m.markSuspects(info.Backups)
	return err == nil && len(backups) > 0 && backups[len(backups)-1].Suspect != ""
}

package scheduler

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

// replacementDelay lets a repair or an operator's own backup, which often follow a finding at once, go first.
const replacementDelay = time.Minute

// replacement schedules one full backup after a repository's newest backup has become suspect. If that one is suspect too, more would
// not help until the evidence changes.
type replacement struct {
	usefulSince time.Time // since when a new backup would help; zero while it would not
	taken       bool      // that backup has been taken
}

// isDue updates the state with the repository's newest backup, which may be nil, and reports whether to take the full backup now.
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

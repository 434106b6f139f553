package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// BackupReach limits the recovery window to what the nodes that answer can deliver.
type BackupReach struct {
	// Disks are those of [Backups.Disks] that a restore can use now.
	Disks []string `json:"disks,omitempty"`
	// Newest is the best repository of a cluster without a primary. Its state is empty if no node has read one yet.
	Newest *Repository `json:"newest,omitempty"`
}

// BackupWindow is a period in which every time is restorable. It is empty if From is zero, and reaches the present if Limit is zero.
type BackupWindow struct {
	From  time.Time `json:"restorable_from,omitzero"`
	Limit time.Time `json:"restorable_limit,omitzero"`
}

// usualBackupSkew covers the time between the same scheduled backup of two nodes, which is not worth a remark.
const usualBackupSkew = time.Hour

// describeSurviving continues [Backups.describeWindow] if the loss of one node would shorten that period.
func (b *Backups) describeSurviving() string {
	const prefix = "; if one of these nodes is lost, "
	switch w := b.Surviving; {
	case w == nil, b.Reach != nil: // a node is lost already
		return ""
	case w.From.IsZero():
		return prefix + "possibly to no time (pgha backup list)"
	case !w.Limit.IsZero() && !w.Limit.Equal(b.Limit):
		return fmt.Sprintf("%spossibly only from %s to %s", prefix, TargetTime(w.From), TargetTime(w.Limit))
	case w.From.Sub(b.From) > usualBackupSkew:
		return prefix + "possibly only from " + TargetTime(w.From)
	}
	return ""
}

// Within returns b limited to the repositories of the nodes in reports. The stored window is that of the last primary's scan.
func (b *Backups) Within(reports map[string]Report, hasPrimary bool) *Backups {
	if b == nil || !b.On {
		return b
	}
	out := *b
	out.Reach = &BackupReach{Disks: slices.DeleteFunc(slices.Clone(b.Disks), func(name string) bool {
		r, answers := reports[name]
		return !answers || !hasPrimary && r.Repository.State != RepositoryRestorable
	})}
	if hasPrimary {
		if len(out.Reach.Disks) == len(b.Disks) {
			return b
		}
		return &out
	}
	var newest Repository
	order := []RepositoryState{"", RepositoryEmpty, RepositoryUnreachable, RepositoryRestorable}
	for _, name := range slices.Sorted(maps.Keys(reports)) {
		r := reports[name].Repository
		if cmp.Or(slices.Index(order, r.State)-slices.Index(order, newest.State), r.Compare(newest)) > 0 {
			newest = r
		}
	}
	out.Reach.Newest = &newest
	if newest.From.IsZero() || newest.From.After(out.From) {
		out.From = newest.From
	}
	out.To = time.Time{} // the time of the last archived commit is unknown
	return &out
}

// describeWindow says which times a restore reaches.
func (b *Backups) describeWindow() string {
	reach := cmp.Or(b.Reach, &BackupReach{Disks: b.Disks})
	place, extent := b.Store, "restorable to any time"
	if len(b.Disks) > 0 {
		place = "the disks of " + strings.Join(reach.Disks, " and ")
	}
	to := "the end of the archived WAL" // only a primary that archives knows that time
	if !b.To.IsZero() {
		to = TargetTime(b.To)
	}
	switch newest := reach.Newest; {
	case newest != nil && newest.State == "":
		return "not known to be restorable: no node that answers has read " + b.Place() + " since the primary was lost"
	case newest != nil && newest.State != RepositoryRestorable, len(b.Disks) > 0 && len(reach.Disks) == 0:
		return "not restorable now: no node that answers can read a backup from " + b.Place()
	case newest != nil:
		extent, to = "restorable", "the last commit that was archived by "+TargetTime(newest.Until)
	}
	if c := b.Check; c != nil && c.Problem != "" && !b.LastFull.Started.After(c.Started) {
		return fmt.Sprintf("backups and WAL from %s to %s are in %s, but their restore check failed", TargetTime(b.From), to, place)
	}
	return fmt.Sprintf("%s from %s to %s, from %s", extent, TargetTime(b.From), to, place) + b.describeSurviving()
}

// describeSuspects continues [Backups.describeWindow] with what is known against that period.
func (b *Backups) describeSuspects() (text string) {
	if file := b.LastFull.DamagedWAL; file != "" {
		text = "; the WAL file " + file + " is damaged"
	}
	switch {
	case b.Suspects == 0:
		return text
	case b.UnsuspectedFrom.IsZero():
		text += "; every restore needs a suspect backup"
	case b.UnsuspectedFrom.After(b.From):
		text += "; times before " + TargetTime(b.UnsuspectedFrom) + " need a suspect backup"
	default:
		text += "; restores avoid the suspect backups"
	}
	return text + " (pgha backup list)"
}

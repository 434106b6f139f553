package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// BackupRequest asks for a backup.
type BackupRequest struct {
	// Full copies all; else what has changed since the last one.
	Full bool `json:"full,omitempty"`
	// Node is the one on whose own disk it is made, where there is no store; "": on each.
	Node string `json:"node,omitempty"`
}

// BackupOnRequest has WAL and backups kept in a store.
type BackupOnRequest struct {
	Store string `json:"store"` // as azure://ACCOUNT/CONTAINER; "": the data nodes' own disks
	// KeyID and Key let one into it. Without a key the one that was given last counts.
	KeyID string `json:"key_id,omitempty"`
	Key   string `json:"key,omitempty"`
	// What is empty stays as it is: when backups are made, as 02:00, on which days a full
	// one, as sun,wed, and for how many days one can go back.
	At   string `json:"at,omitempty"`
	Full string `json:"full,omitempty"`
	Keep int    `json:"keep,omitempty"`
	// Default says that nobody asks for them: they end when another tool is to archive.
	Default bool `json:"default,omitempty"`
}

// Backup is a backup that is whole.
type Backup struct {
	Label   string    `json:"label"`
	Full    bool      `json:"full"`
	Started time.Time `json:"started"`
	// Ended is rounded down to the second; see [Backup.RestorableFrom].
	Ended    time.Time `json:"ended"`
	Timeline uint32    `json:"timeline"`
	Size     int64     `json:"size"`   // of the database, in bytes
	Stored   int64     `json:"stored"` // what it has added to the store
	// Needs are the labels of those that it cannot be restored without.
	Needs []string `json:"needs,omitempty"`
	// Damaged says that pages of the database had a wrong checksum.
	Damaged bool `json:"damaged,omitempty"`
	// DamagedNode is the node that the damaged pages were read from, and DamagedFiles are the first
	// of DamagedFileCount files. They are set in [BackupResult] and [Backups.Damaged], if known.
	DamagedNode      string   `json:"damaged_node,omitempty"`
	DamagedFiles     []string `json:"damaged_files,omitempty"`
	DamagedFileCount int      `json:"damaged_file_count,omitempty"`
	// Node has it on its own disk; "": it is in a store.
	Node string `json:"node,omitempty"`
}

// Kind says of which kind it is.
func (b Backup) Kind() string {
	if b.Full {
		return "full"
	}
	return "incremental"
}

// RestorableFrom is the earliest recovery target that the backup can reach.
func (b Backup) RestorableFrom() time.Time { return b.Ended.Add(time.Second) }

// DamageText describes the page checksum errors of a damaged backup.
func (b Backup) DamageText() string {
	text := "the backup " + b.Label + " has page checksum errors"
	if len(b.DamagedFiles) > 0 {
		text += " in " + strings.Join(b.DamagedFiles, ", ")
	}
	if more := b.DamagedFileCount - len(b.DamagedFiles); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text + "; the data on " + cmp.Or(b.DamagedNode, "the node that made it") + " is damaged"
}

// DamageRemedy is the advice that follows [Backup.DamageText].
const DamageRemedy = "repair the data (see pgha help backups), then run pgha backup now --full"

// BackupResult says who has made a backup.
type BackupResult struct {
	Node   string `json:"node"`
	Backup Backup `json:"backup"`
}

// Backups is what is known of a cluster's backups, without a look at their store.
type Backups struct {
	On bool `json:"on"`
	// Awaited says that they begin by themselves, as soon as two data nodes can hold them.
	// Problem is then what keeps them from it.
	Awaited bool `json:"awaited,omitempty"`
	// Default says that they have begun so, and end when another tool is to archive.
	Default bool   `json:"default,omitempty"`
	Store   string `json:"store,omitempty"`
	// Disks are the nodes on whose own disks they are, where there is no store.
	Disks []string `json:"disks,omitempty"`
	// From and To are the earliest and the latest time that one can go back to; zero if
	// there is none.
	From     time.Time `json:"restorable_from,omitzero"`
	To       time.Time `json:"restorable_to,omitzero"`
	LastFull *Backup   `json:"last_full,omitempty"`
	Last     *Backup   `json:"last,omitempty"` // of any kind
	Next     time.Time `json:"next,omitzero"`
	NextFull bool      `json:"next_full,omitempty"`
	// Limit is the time at which missing WAL or a new tablespace ends the restorable period; zero if neither does.
	Limit time.Time `json:"restorable_limit,omitzero"`
	// NewTablespace is the creation time of a tablespace that no backup has yet.
	NewTablespace time.Time `json:"new_tablespace,omitzero"`
	// Damaged has the newest backup of each repository, if that backup has page checksum errors.
	Damaged []Backup `json:"damaged,omitempty"`
	// Since is from when on WAL is kept there without a pause.
	Since time.Time `json:"since,omitzero"`
	// Paused says that WAL was given up, as the store was away until the disk was nearly full.
	Paused bool `json:"paused,omitempty"`
	// KeyShown is when somebody has last seen the recovery key; zero: nobody, or it was
	// another one.
	KeyShown time.Time `json:"key_shown,omitzero"`
	// Gaps are WAL files that are missing, as "FIRST to LAST".
	Gaps []string `json:"gaps,omitempty"`
	// Looked is when the store was looked at last, and Problem why it cannot be read, or
	// why the last backup has failed, with what to do.
	Looked  time.Time `json:"looked,omitzero"`
	Problem string    `json:"problem,omitempty"`
	// Waiting are the WAL files that the primary could not bring there yet, and
	// WaitingSince is for how long the oldest has waited.
	Waiting      int       `json:"waiting,omitempty"`
	WaitingSince time.Time `json:"waiting_since,omitzero"`
	// Stored is what the backups take in the store, in bytes, without the WAL between them.
	Stored int64 `json:"stored,omitempty"`
	// Away says that the store could not be read when it was looked at last.
	Away bool `json:"away,omitempty"`
	// Check is the last restore check; nil: there was none.
	Check *RestoreCheck `json:"check,omitempty"`
	// DiskLasts is set when the disk is more than 70 % full and WAL waits: in so long WAL is
	// given up, if the store stays away.
	DiskLasts time.Duration `json:"disk_lasts,omitempty"`
}

// Place says where they are.
func (b *Backups) Place() string {
	if len(b.Disks) > 0 {
		return "the disks of " + strings.Join(b.Disks, " and ")
	}
	return b.Store
}

// Lines say in words how the backups are; none while they are off.
func (b *Backups) Lines(now time.Time) []string {
	if b == nil || !b.On {
		return nil
	}
	if b.LastFull == nil {
		return []string{fmt.Sprintf("nothing can be restored to a time after %s yet: no full backup in %s has begun since", TargetTime(b.Since), b.Place())}
	}
	to := "the end of the archived WAL" // only a primary that archives knows that time
	if !b.To.IsZero() {
		to = TargetTime(b.To)
	}
	first := fmt.Sprintf("restorable to any time from %s to %s, from %s", TargetTime(b.From), to, b.Place())
	if c := b.Check; c != nil && c.Problem != "" && !b.LastFull.Started.After(c.Started) {
		first = fmt.Sprintf("backups and WAL from %s to %s are in %s, but their restore check failed", TargetTime(b.From), to, b.Place())
	}
	second := []string{"last full " + made(*b.LastFull)}
	if b.Last != nil && !b.Last.Full {
		second = append(second, "last incremental "+made(*b.Last))
	}
	if !b.Next.IsZero() {
		second = append(second, "next "+clock(b.Next))
	}
	out := []string{first, strings.Join(second, ", "), "last restore check " + b.CheckText()}
	if !b.NewTablespace.IsZero() {
		out = append(out, "later times are not restorable until a backup has the new tablespace: one starts soon, or run pgha backup now")
	}
	if len(b.Disks) > 0 {
		out = append(out, "these copies end with the hosts: for one elsewhere, pgha backup on STORE")
	}
	return out
}

// OffText says in a line, while they are off, how there will be some.
func (b *Backups) OffText() string {
	switch {
	case b == nil || !b.Awaited:
		return "none: pgha backup on keeps them on the data nodes' disks, or elsewhere"
	case b.Problem != "":
		return "none yet: " + b.Problem + ". Then they begin by themselves, or at once with pgha backup on"
	}
	return "none yet: they begin by themselves, on the disks of two data nodes, as soon as both are there"
}

// CheckText says in a line what came of the last restore check.
func (b *Backups) CheckText() string {
	switch c := b.Check; {
	case c == nil:
		return "none yet: the first follows by itself"
	case c.Problem != "":
		return TargetTime(c.Started) + " on " + c.Node + ": FAILED (pgha backup check)"
	default:
		return TargetTime(c.Started) + " on " + c.Node + ": " + c.Words()
	}
}

func made(b Backup) string {
	return fmt.Sprintf("%s (%s)", TargetTime(b.RestorableFrom()), cmp.Or(b.Ended.Sub(b.Started).Round(time.Second), time.Second))
}

// TargetTime formats a time in the local zone so that pgha restore --to accepts it.
func TargetTime(t time.Time) string {
	return strings.TrimSuffix(t.Local().Format("2006-01-02 15:04:05-07:00"), ":00")
}

func clock(t time.Time) string { return t.Local().Format("2006-01-02 15:04") }

// ToDo returns the lines of [Backups.Conditions].
func (b *Backups) ToDo(now time.Time) []string { return b.Conditions(now).Lines() }

// Conditions returns the faults of backups and WAL archiving.
func (b *Backups) Conditions(now time.Time) (out Conditions) {
	if b == nil || !b.On {
		return nil
	}
	if b.Paused && len(b.Disks) > 0 {
		out = append(out, CodeArchivingSuspended.New("a disk with backups was nearly full, and WAL is no longer kept",
			"make room, and a full backup follows by itself; or name a store elsewhere: pgha backup on STORE"))
	} else if b.Paused {
		out = append(out, CodeArchivingSuspended.New("the store of the backups was away until the disk was nearly full, and WAL is given up",
			"bring the store back, and a full backup follows by itself"))
	}
	if waited := now.Sub(b.WaitingSince); b.Waiting > 0 && waited > ArchiveMaxDelay {
		message := "WAL has not reached the store of the backups for " + Age(waited) + ", and fills the disk"
		out = append(out, CodeArchivingLate.New(message, "pgha logs postgres"))
	}
	if b.DiskLasts > 0 && !b.Paused {
		c := CodeArchivingFillsDisk.New("WAL that cannot be stored fills the disk: in "+Age(b.DiskLasts)+
			" at this rate it is given up, and nothing from then on can be restored until there is another full backup",
			"Bring the store back, or make the disk larger: pgha backup says what is wrong")
		out = append(out, c.ShownAs(c.Message+". "+c.Remedy))
	}
	for _, gap := range b.Gaps {
		message := "WAL is missing in the store (" + gap + "), and nothing after it can be restored"
		out = append(out, CodeWALGap.New(message, "pgha backup now --full").About(gap))
	}
	for _, damaged := range b.Damaged {
		out = append(out, CodeBackupDamaged.New(damaged.DamageText(), DamageRemedy).About(damaged.Label))
	}
	if late := b.Late(now); late > 0 {
		message := "no backup was made for " + Age(late)
		out = append(out, CodeBackupOverdue.New(message+Because(b.Problem), "pgha backup now").ShownAs(message+": pgha backup now"))
	}
	if check := b.Check; check != nil && check.Problem != "" {
		firstLine, _, _ := strings.Cut(check.Problem, "\n")
		c := CodeRestoreCheckFailed.New("the last backup that was restored for a check was not whole: "+firstLine, "pgha backup check")
		out = append(out, c.ShownAs("the backups may be of no use: the restore check of "+TargetTime(check.Started)+
			" has found something wrong; pgha backup check says what"))
	}
	return out
}

// Late is for how long there was no backup, if that is too long; else zero. One may take as
// long as the last full one.
func (b *Backups) Late(now time.Time) time.Duration {
	last, limit := b.Since, BackupMaxAge
	if b.Last != nil {
		last = b.Last.Ended
	}
	if full := b.LastFull; full != nil {
		limit += full.Ended.Sub(full.Started)
	}
	if now.Sub(last) > limit {
		return now.Sub(last)
	}
	return 0
}

// ArchiveReport is how far a primary is with bringing its WAL to the store.
type ArchiveReport struct {
	Waiting int       `json:"waiting"`
	Since   time.Time `json:"since,omitzero"` // the oldest that waits was complete
	Last    string    `json:"last,omitempty"` // the newest that is there
	// Lasts is set when the disk fills with what waits: for how long it has room at this rate.
	Lasts time.Duration `json:"lasts,omitempty"`
}

// With returns the backups as they are by what the primary has reported; nil: nothing.
func (b *Backups) With(r *ArchiveReport, now time.Time) *Backups {
	if b == nil || !b.On {
		return b
	}
	out := *b
	var to time.Time
	if r != nil {
		out.Waiting, out.WaitingSince, out.DiskLasts = r.Waiting, r.Since, r.Lasts
		if r.Waiting > 0 {
			now = r.Since
		}
		if !b.Paused {
			to = now.Add(-time.Minute) // archive_timeout
		}
	}
	if !b.Limit.IsZero() && (to.IsZero() || !to.Before(b.Limit)) {
		to = b.Limit.Add(-time.Second)
	}
	if b.LastFull != nil && !to.IsZero() {
		out.To = to.UTC().Truncate(time.Second)
		if out.To.Before(b.From) {
			out.To = b.From
		}
	}
	return &out
}

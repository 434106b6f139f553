package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// BackupRequest asks for a backup.
type BackupRequest struct {
	// Full requests a full backup instead of an incremental backup.
	Full bool `json:"full,omitempty"`
	// Node selects the node when backups are on local disks; empty means all.
	Node string `json:"node,omitempty"`
}

// BackupOnRequest enables WAL archiving and backups to a repository.
type BackupOnRequest struct {
	Store string `json:"store"` // such as azure://ACCOUNT/CONTAINER; "": the data nodes' disks
	// KeyID and Key are the repository credentials. If Key is empty, the previous key is used.
	KeyID string `json:"key_id,omitempty"`
	Key   string `json:"key,omitempty"`
	// Identity replaces the key with the managed identity of each Azure VM. ClientID selects one of several identities.
	Identity bool   `json:"identity,omitempty"`
	ClientID string `json:"client_id,omitempty"`
	// HostKey confirms an SSH server: it holds the fingerprint of its host key, as ssh-keygen -l prints it.
	HostKey string `json:"host_key,omitempty"`
	// At is the daily backup time ("02:00"), Full the days of full backups ("sun,wed") and Keep the retention in days. Empty
	// fields keep their current values.
	At   string `json:"at,omitempty"`
	Full string `json:"full,omitempty"`
	Keep int    `json:"keep,omitempty"`
	// Default marks backups as enabled automatically. They are disabled when another archiving tool is configured.
	Default bool `json:"default,omitempty"`
}

// Backup describes a completed backup.
type Backup struct {
	Label   string    `json:"label"`
	Full    bool      `json:"full"`
	Started time.Time `json:"started"`
	// Ended is rounded down to the second; see [Backup.RestorableFrom].
	Ended    time.Time `json:"ended"`
	Timeline uint32    `json:"timeline"`
	Size     int64     `json:"size"`   // database size in bytes
	Stored   int64     `json:"stored"` // bytes added to the repository
	// Needs lists the labels of the backups that this backup depends on.
	Needs []string `json:"needs,omitempty"`
	// Damaged is set if the backup found page checksum errors.
	Damaged bool `json:"damaged,omitempty"`
	// DamagedNode is the node that the damaged pages were read from, and DamagedFiles are the first
	// of DamagedFileCount files. They are set in [BackupResult] and [Backups.Damaged], if known.
	DamagedNode      string   `json:"damaged_node,omitempty"`
	DamagedFiles     []string `json:"damaged_files,omitempty"`
	DamagedFileCount int      `json:"damaged_file_count,omitempty"`
	// Suspect is any other reason to distrust the backup. It outlasts the repair of the node.
	Suspect string `json:"suspect,omitzero"`
	// DamagedWAL is the first WAL file since the backup's start that is known to be damaged in its repository.
	DamagedWAL string `json:"damaged_wal,omitzero"`
	// Node holds the backup on its local disk; empty for an external repository.
	Node string `json:"node,omitempty"`
}

// IsSuspect reports whether restores avoid the backup.
func (b Backup) IsSuspect() bool { return b.Damaged || b.Suspect != "" }

// Kind returns "full" or "incremental".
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
	return text + "; the data on " + cmp.Or(b.DamagedNode, "the node that took it") + " is damaged"
}

// DamageRemedy is the advice that follows [Backup.DamageText].
const DamageRemedy = "run " + RepairCommand + ", then pgha backup now --full"

// BackupResult describes a new backup and the node that took it.
type BackupResult struct {
	Node   string `json:"node"`
	Backup Backup `json:"backup"`
}

// Backups is the cluster's last known backup status. Reading it does not access the repository.
type Backups struct {
	On bool `json:"on"`
	// Awaited is set if backups will start automatically once two data nodes can hold them. Problem then names the obstacle.
	Awaited bool `json:"awaited,omitempty"`
	// Default is set if backups started automatically. They are disabled when another archiving tool is configured.
	Default bool   `json:"default,omitempty"`
	Store   string `json:"store,omitempty"`
	// Disks lists the nodes that hold the backups if there is no external repository.
	Disks []string `json:"disks,omitempty"`
	// From and To bound the point-in-time recovery (PITR) window; zero if there is none.
	From     time.Time `json:"restorable_from,omitzero"`
	To       time.Time `json:"restorable_to,omitzero"`
	LastFull *Backup   `json:"last_full,omitempty"`
	Last     *Backup   `json:"last,omitempty"` // full or incremental
	Next     time.Time `json:"next,omitzero"`
	NextFull bool      `json:"next_full,omitempty"`
	// Limit is the time at which missing WAL or a new tablespace ends the restorable period; zero if neither does.
	Limit time.Time `json:"restorable_limit,omitzero"`
	// Surviving is the part of that period that remains if any one node of Disks is lost; nil without two such nodes.
	Surviving *BackupWindow `json:"after_loss_of_a_node,omitempty"`
	// NewTablespace is the creation time of a tablespace that no backup has yet.
	NewTablespace time.Time `json:"new_tablespace,omitzero"`
	// Damaged has the newest backup of each repository, if that backup has page checksum errors.
	Damaged []Backup `json:"damaged,omitempty"`
	// Suspects counts the backups that restores avoid. UnsuspectedFrom is the earliest time that needs none of them; zero if all do.
	Suspects        int       `json:"suspects,omitzero"`
	UnsuspectedFrom time.Time `json:"unsuspected_from,omitzero"`
	// Since is the start of uninterrupted WAL archiving.
	Since time.Time `json:"since,omitzero"`
	// Paused is set if unarchived WAL was deleted because the repository stayed unreachable until the disk was nearly full.
	Paused bool `json:"paused,omitempty"`
	// KeyShown is when the current recovery key was last shown; zero if never.
	KeyShown time.Time `json:"key_shown,omitzero"`
	// Gaps are WAL files that are missing, as "FIRST to LAST".
	Gaps []string `json:"gaps,omitempty"`
	// Looked is the time of the last repository scan. Problem explains why the repository is unreadable or the last backup
	// failed, and gives a remedy.
	Looked  time.Time `json:"looked,omitzero"`
	Problem string    `json:"problem,omitempty"`
	// Waiting counts the WAL files that the primary has yet to archive. WaitingSince is when the oldest became ready.
	Waiting      int       `json:"waiting,omitempty"`
	WaitingSince time.Time `json:"waiting_since,omitzero"`
	// Stored is the size of the backups in the repository, in bytes, excluding archived WAL.
	Stored int64 `json:"stored,omitempty"`
	// Away is set if the last scan could not read the repository.
	Away bool `json:"away,omitempty"`
	// Check is the last restore check; nil: there was none.
	Check *RestoreCheck `json:"check,omitempty"`
	// DiskLasts estimates the time until unarchived WAL is deleted if the repository stays unreachable. It is set when the disk
	// is over 70% full and WAL is pending.
	DiskLasts time.Duration `json:"disk_lasts,omitempty"`
	// Reach is set in a status without a primary, or if a node with a repository does not answer.
	Reach *BackupReach `json:"reach,omitempty"`
}

// Place describes where the backups are stored.
func (b *Backups) Place() string {
	if len(b.Disks) > 0 {
		return "the disks of " + strings.Join(b.Disks, " and ")
	}
	return b.Store
}

// Lines formats the backup status. It returns nil if backups are off.
func (b *Backups) Lines(now time.Time) []string {
	if b == nil || !b.On {
		return nil
	}
	if b.LastFull == nil {
		return []string{fmt.Sprintf("times after %s are not restorable yet: %s must first receive a newer full backup",
			TargetTime(b.Since), b.Place())}
	}
	schedule := []string{"last full " + formatBackupTime(*b.LastFull)}
	if b.Last != nil && !b.Last.Full {
		schedule = append(schedule, "last incremental "+formatBackupTime(*b.Last))
	}
	if !b.Next.IsZero() {
		schedule = append(schedule, "next "+formatDateTime(b.Next))
	}
	out := []string{b.describeWindow() + b.describeSuspects(), strings.Join(schedule, ", "), "last restore check " + b.CheckText()}
	if !b.NewTablespace.IsZero() {
		out = append(out, "later times are not restorable until a backup has the new tablespace: one starts soon, or run pgha backup now")
	}
	if len(b.Disks) > 0 {
		out = append(out, "no off-site copy: these backups are lost with the data nodes; add one with pgha backup on STORE")
	}
	return out
}

// OffText explains in one line how backups that are off will be enabled.
func (b *Backups) OffText() string {
	switch {
	case b == nil || !b.Awaited:
		return "none: pgha backup on enables them, on the data nodes' disks or off-site"
	case b.Problem != "":
		return "none yet: " + b.Problem + ". Backups then start automatically, or immediately with pgha backup on"
	}
	return "none yet: backups to local disks start automatically, soon after two data nodes are up"
}

// CheckText summarizes the last restore check in one line.
func (b *Backups) CheckText() string {
	switch c := b.Check; {
	case c == nil:
		return "none yet: the first runs automatically"
	case c.Problem != "":
		return TargetTime(c.Started) + " on " + c.Node + ": FAILED (pgha backup check)"
	default:
		return TargetTime(c.Started) + " on " + c.Node + ": " + c.Words()
	}
}

func formatBackupTime(b Backup) string {
	return fmt.Sprintf("%s (%s)", TargetTime(b.RestorableFrom()), cmp.Or(b.Ended.Sub(b.Started).Round(time.Second), time.Second))
}

// TargetTime formats a time in the local zone so that pgha restore --to accepts it.
func TargetTime(t time.Time) string {
	return strings.TrimSuffix(t.Local().Format("2006-01-02 15:04:05-07:00"), ":00")
}

func formatDateTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04") }

// ToDo returns the lines of [Backups.Conditions].
func (b *Backups) ToDo(now time.Time) []string { return b.Conditions(now).Lines() }

// Conditions returns the faults of backups and WAL archiving.
func (b *Backups) Conditions(now time.Time) (out Conditions) {
	if b == nil || !b.On {
		return nil
	}
	if b.Paused && len(b.Disks) > 0 {
		out = append(out, CodeArchivingSuspended.New("a disk with backups was nearly full, so WAL is discarded instead of archived",
			"free disk space, and a full backup starts automatically; or use an off-site repository: pgha backup on STORE"))
	} else if b.Paused {
		out = append(out, CodeArchivingSuspended.New("the backup repository was unreachable until the disk was nearly full, "+
			"so WAL is discarded instead of archived",
			"make the repository reachable, and a full backup starts automatically"))
	}
	if waited := now.Sub(b.WaitingSince); b.Waiting > 0 && waited > ArchiveMaxDelay {
		message := "WAL has not reached the backup repository for " + Age(waited) + " and is filling the disk"
		out = append(out, CodeArchivingLate.New(message, "pgha logs postgres"))
	}
	if b.DiskLasts > 0 && !b.Paused {
		c := CodeArchivingFillsDisk.New("unarchived WAL is filling the disk: in "+Age(b.DiskLasts)+
			" at this rate it will be deleted, and later times cannot be restored until the next full backup",
			"Make the backup repository reachable, or enlarge the disk: pgha logs postgres shows the cause")
		out = append(out, c.ShownAs(c.Message+". "+c.Remedy))
	}
	for _, gap := range b.Gaps {
		message := "WAL is missing in the backup repository (" + gap + "), and times after the gap cannot be restored"
		out = append(out, CodeWALGap.New(message, "pgha backup now --full").About(gap))
	}
	for _, damaged := range b.Damaged {
		out = append(out, CodeBackupDamaged.New(damaged.DamageText(), DamageRemedy).About(damaged.Label))
	}
	if late := b.Late(now); late > 0 {
		message := "no backup has been taken for " + Age(late)
		out = append(out, CodeBackupOverdue.New(message+Because(b.Problem), "pgha backup now").ShownAs(message+": pgha backup now"))
	}
	if check := b.Check; check != nil && check.Problem != "" {
		firstLine, _, _ := strings.Cut(check.Problem, "\n")
		c := CodeRestoreCheckFailed.New("the last restore check failed: "+firstLine, "pgha backup check")
		out = append(out, c.ShownAs("the backups may be unusable: the restore check of "+TargetTime(check.Started)+
			" failed; pgha backup check shows why"))
	}
	return out
}

// Late returns the time since the last backup if a backup is overdue, or zero. It allows for a running backup that takes as long
// as the last full backup.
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

// ArchiveReport describes the primary's WAL archiving progress.
type ArchiveReport struct {
	Waiting int       `json:"waiting"`
	Since   time.Time `json:"since,omitzero"` // when the oldest pending file was completed
	Last    string    `json:"last,omitempty"` // newest archived file
	// Lasts estimates how long the free space will last. It is set while pending WAL fills the disk.
	Lasts time.Duration `json:"lasts,omitempty"`
	// Until is the time of the newest archived commit. It is set while an idle primary archives less often than once a minute.
	Until time.Time `json:"until,omitzero"`
}

// With returns b updated with the primary's archive report, which may be nil.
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
		if !r.Until.IsZero() && r.Until.Before(to) {
			to = r.Until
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

// PathBackups is the endpoint that lists the backups in the repository.
const PathBackups = "/v1/backups"

// BackupList returns the existing backups, oldest first.
func (l *Local) BackupList(ctx context.Context) ([]Backup, error) {
	return fetch[[]Backup](ctx, l, http.MethodGet, PathBackups, nil)
}

// StoreLook is the result of a data node's backup repository check, for pgha doctor.
type StoreLook struct {
	On bool `json:"on"`
	// Problem explains why this node cannot read the repository, and gives a remedy.
	Problem string `json:"problem,omitempty"`
	// DeniedPath is set if Problem is that the user postgres may not access this path. Read it with [StoreLook.FindDeniedPath].
	DeniedPath string `json:"denied_path,omitempty"`
	// TemporaryDir is the repository's directory if that is on Azure's temporary disk.
	TemporaryDir string `json:"temporary_dir,omitempty"`
	// NoRoom explains why the next full backup will not fit; empty if it fits or the free space is unknown.
	NoRoom string `json:"no_room,omitempty"`
	// GivesWay names the oldest backup if it must be deleted early to free that space.
	GivesWay string `json:"gives_way,omitempty"`
	// KeyEnds is when the repository credentials expire; zero if never or unknown.
	KeyEnds time.Time `json:"key_ends,omitzero"`
}

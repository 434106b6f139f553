package doctor

import (
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

const checkRepository = "backup-store"

var backupChecks = []Check{
	{
		ID: "backups", Group: "backups", Subject: "backups", needs: []string{srcPostgres}, causes: []string{checkRepository},
		Impact:  "Replication is no backup: it repeats a DROP TABLE on the other node at once.",
		Remedy:  "Name a store for them, which is not on the nodes: pgha backup on STORE. Where they are on, pgha backup says why the last one has failed.",
		cluster: decideBackups,
	},
	{
		ID: checkRepository, Group: "backups", Subject: "that each data node reaches the store of the backups",
		needs: []string{srcRepository}, dataOnly: true,
		Impact: "A node that does not reach it archives nothing once it is the primary, and cannot restore.",
		Remedy: "Fix what the finding names; pgha backup on STORE, with the store as it is, tries it from both data nodes.",
		node:   decideRepository,
	},
	{
		ID: "backup-gaps", Group: "backups", Subject: "that no WAL is missing in the store",
		Impact:  "Nothing that was written after a gap can be restored, until there is another full backup.",
		Remedy:  "pgha makes a full backup by itself; pgha backup now --full does not wait for it.",
		cluster: fromStatus(api.CodeWALGap),
	},
	{
		ID: "backup-checksums", Group: "backups", Subject: "that the newest backup has no page checksum errors",
		Impact:  "The node's data is damaged, and a restore of this backup has the same damaged pages.",
		Remedy:  "Check the node's disk, " + api.DamageRemedy + ". Until then, the last good backup does not expire.",
		cluster: fromStatus(api.CodeBackupDamaged),
	},
	{
		ID: "backup-room", Group: "backups", Subject: "room for the next full backup, in a store that is a directory",
		needs: []string{srcRepository}, causes: []string{checkRepository},
		Impact:  "Without room no backup is made, and WAL that finds none fills the disk of the database.",
		Remedy:  "Make the disk of the store larger, or keep backups for a shorter time: pgha backup on STORE --keep DAYS.",
		cluster: decideRepositorySpace,
	},
	{
		ID: "backup-key", Group: "backups", Subject: "that the key of the store does not end soon", needs: []string{srcRepository},
		Impact:  "From its end on nothing gets to the store, and WAL fills the disk of the database.",
		Remedy:  "Make a new SAS token with Azure's tools, and give it to pgha: pgha backup on STORE --key-file FILE, with the store as it is.",
		cluster: decideRepositoryKey,
	},
	{
		ID: "restore-check", Group: "backups", Subject: "that a backup was restored lately, and was whole",
		causes:  []string{checkRepository, "backup-gaps"},
		Impact:  "A backup that nobody has restored may be none.",
		Remedy:  "pgha tries it once a week. pgha backup check says what came of it, and pgha backup check --now tries it at once.",
		cluster: decideRestoreCheck,
	},
}

// backups returns the state of pgha's own backups, or nil if they are off.
func (o *Observation) backups() *api.Backups {
	if b := o.Status.Backups; b != nil && b.On {
		return b
	}
	return nil
}

func decideBackups(o *Observation) verdict {
	if o.backups() != nil {
		return fromStatus(api.CodeArchivingSuspended, api.CodeBackupOverdue)(o)
	}
	known := false
	for _, f := range o.sortedFacts() {
		if f.Postgres.ArchiveOn && f.Postgres.Archive != "" && f.Postgres.Archive != patroni.NoopArchiveCommand {
			return verdict{}
		}
		known = known || f.Role == cluster.RoleData && f.firstUnread([]string{srcPostgres}) == ""
	}
	if !known {
		return verdict{}
	}
	if b := o.Status.Backups; b != nil && b.Awaited {
		if b.Problem == "" {
			return verdict{} // backups start when the second data node joins
		}
		return note("there are no backups yet: "+b.Problem, "pgha backup on")
	}
	return note("there are no backups: pgha makes none, and no WAL is archived here", "pgha backup on STORE")
}

func decideRepository(o *Observation, f *Facts) verdict {
	if f.Store.Problem == "" {
		return verdict{}
	}
	return warn("it cannot read the store of the backups: "+f.Store.Problem,
		"fix that, then try the store from both data nodes: "+o.backupOnCommand())
}

// backupOnCommand returns the command that enables backups to the current repository.
func (o *Observation) backupOnCommand() string {
	const command = "pgha backup on"
	b := o.backups()
	switch {
	case b == nil || b.Store == "":
		return command
	case strings.ContainsAny(b.Store, "?&' "): // needs shell quoting
		return command + " '" + strings.ReplaceAll(b.Store, "'", `'\''`) + "'"
	}
	return command + " " + b.Store
}

func decideRepositorySpace(o *Observation) verdict {
	for _, f := range o.sortedFacts() {
		switch {
		case o.backups() == nil:
		case f.Store.NoRoom != "":
			return warn("the next full backup has no room: "+f.Store.NoRoom, o.backupOnCommand()+" --keep DAYS")
		case f.Store.GivesWay != "":
			return warn("the next full backup has room only if the oldest one goes before its time",
				"make the disk of the store larger, or "+o.backupOnCommand()+" --keep DAYS")
		}
	}
	return verdict{}
}

func decideRepositoryKey(o *Observation) verdict {
	for _, f := range o.sortedFacts() {
		expiry := f.Store.KeyEnds
		if o.backups() == nil || expiry.IsZero() || expiry.Sub(o.At) > api.StoreKeyWarning {
			continue
		}
		remedy := "make a new SAS token, then " + o.backupOnCommand() + " --key-file FILE"
		if !expiry.After(o.At) {
			return critical("the key of the backups' store has ended on "+expiry.Format(time.DateOnly), remedy)
		}
		return warn(fmt.Sprintf("the key of the backups' store ends in %s, on %s",
			formatDuration(expiry.Sub(o.At)), expiry.Format(time.DateOnly)), remedy)
	}
	return verdict{}
}

func decideRestoreCheck(o *Observation) verdict {
	b := o.backups()
	if b == nil {
		return verdict{}
	}
	since := b.Check.Whole()
	if since.IsZero() {
		since = b.Since
	}
	switch c, failed := b.Check, fromStatus(api.CodeRestoreCheckFailed)(o); {
	case failed.severity != OK:
		return failed
	case o.At.Sub(since) > api.RestoreCheckMaxAge:
		return warn(fmt.Sprintf("no backup was proven to restore for %s", formatDuration(o.At.Sub(since))), "pgha backup check --now")
	case c != nil && c.FilesOnly != "":
		return note("backups are not restored for a check: "+c.FilesOnly, "make room on a data node, then pgha backup check --now")
	}
	return verdict{}
}

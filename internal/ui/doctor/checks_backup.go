package doctor

import (
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

const checkStore = "backup-store"

var backupChecks = []Check{
	{
		ID: "backups", Group: "backups", Looks: "backups", needs: []string{srcPostgres}, after: []string{checkStore},
		Why:     "Replication is no backup: it repeats a DROP TABLE on the other node at once.",
		Mend:    "Name a store for them, which is not on the nodes: pgha backup on STORE. Where they are on, pgha backup says why the last one has failed.",
		cluster: decideBackups,
	},
	{
		ID: checkStore, Group: "backups", Looks: "that each data node reaches the store of the backups", needs: []string{srcStore}, data: true,
		Why:  "A node that does not reach it archives nothing once it is the primary, and cannot restore.",
		Mend: "Fix what the finding names; pgha backup on STORE, with the store as it is, tries it from both data nodes.",
		node: decideStore,
	},
	{
		ID: "backup-gaps", Group: "backups", Looks: "that no WAL is missing in the store",
		Why:     "Nothing that was written after a gap can be restored, until there is another full backup.",
		Mend:    "pgha makes a full backup by itself; pgha backup now --full does not wait for it.",
		cluster: fromStatus(api.CodeWALGap),
	},
	{
		ID: "backup-checksums", Group: "backups", Looks: "that the newest backup has no page checksum errors",
		Why:     "The node's data is damaged, and a restore of this backup has the same damaged pages.",
		Mend:    "Check the node's disk, " + api.DamageRemedy + ". Until then, the last good backup does not expire.",
		cluster: fromStatus(api.CodeBackupDamaged),
	},
	{
		ID: "backup-room", Group: "backups", Looks: "room for the next full backup, in a store that is a directory", needs: []string{srcStore}, after: []string{checkStore},
		Why:     "Without room no backup is made, and WAL that finds none fills the disk of the database.",
		Mend:    "Make the disk of the store larger, or keep backups for a shorter time: pgha backup on STORE --keep DAYS.",
		cluster: decideStoreRoom,
	},
	{
		ID: "backup-key", Group: "backups", Looks: "that the key of the store does not end soon", needs: []string{srcStore},
		Why:     "From its end on nothing gets to the store, and WAL fills the disk of the database.",
		Mend:    "Make a new SAS token with Azure's tools, and give it to pgha: pgha backup on STORE --key-file FILE, with the store as it is.",
		cluster: decideStoreKey,
	},
	{
		ID: "restore-check", Group: "backups", Looks: "that a backup was restored lately, and was whole", after: []string{checkStore, "backup-gaps"},
		Why:     "A backup that nobody has restored may be none.",
		Mend:    "pgha tries it once a week. pgha backup check says what came of it, and pgha backup check --now tries it at once.",
		cluster: decideRestoreCheck,
	},
}

// backups are those of pgha's own; nil while they are off.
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
	told := false
	for _, f := range o.nodes() {
		if f.Postgres.ArchiveOn && f.Postgres.Archive != "" && f.Postgres.Archive != patroni.ArchiveNothing {
			return verdict{}
		}
		told = told || f.Role == cluster.RoleData && f.missing([]string{srcPostgres}) == ""
	}
	if !told {
		return verdict{}
	}
	if b := o.Status.Backups; b != nil && b.Awaited {
		if b.Problem == "" {
			return verdict{} // they begin with the second data node
		}
		return note("there are no backups yet: "+b.Problem, "pgha backup on")
	}
	return note("there are no backups: pgha makes none, and no WAL is archived here", "pgha backup on STORE")
}

func decideStore(o *Observation, f *Facts) verdict {
	if f.Store.Problem == "" {
		return verdict{}
	}
	return warn("it cannot read the store of the backups: "+f.Store.Problem, "fix that, then try the store from both data nodes: "+o.backupOn())
}

// backupOn is the command that switches the backups on as they are.
func (o *Observation) backupOn() string {
	const command = "pgha backup on"
	b := o.backups()
	switch {
	case b == nil || b.Store == "":
		return command
	case strings.ContainsAny(b.Store, "?&' "): // for a shell
		return command + " '" + strings.ReplaceAll(b.Store, "'", `'\''`) + "'"
	}
	return command + " " + b.Store
}

func decideStoreRoom(o *Observation) verdict {
	for _, f := range o.nodes() {
		switch {
		case o.backups() == nil:
		case f.Store.NoRoom != "":
			return warn("the next full backup has no room: "+f.Store.NoRoom, o.backupOn()+" --keep DAYS")
		case f.Store.GivesWay != "":
			return warn("the next full backup has room only if the oldest one goes before its time", "make the disk of the store larger, or "+o.backupOn()+" --keep DAYS")
		}
	}
	return verdict{}
}

func decideStoreKey(o *Observation) verdict {
	for _, f := range o.nodes() {
		ends := f.Store.KeyEnds
		if o.backups() == nil || ends.IsZero() || ends.Sub(o.At) > api.StoreKeyWarning {
			continue
		}
		do := "make a new SAS token, then " + o.backupOn() + " --key-file FILE"
		if !ends.After(o.At) {
			return critical("the key of the backups' store has ended on "+ends.Format(time.DateOnly), do)
		}
		return warn(fmt.Sprintf("the key of the backups' store ends in %s, on %s", short(ends.Sub(o.At)), ends.Format(time.DateOnly)), do)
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
	case failed.severity != Fine:
		return failed
	case o.At.Sub(since) > api.RestoreCheckMaxAge:
		return warn(fmt.Sprintf("no backup was proven to restore for %s", short(o.At.Sub(since))), "pgha backup check --now")
	case c != nil && c.FilesOnly != "":
		return note("backups are not restored for a check: "+c.FilesOnly, "make room on a data node, then pgha backup check --now")
	}
	return verdict{}
}

package doctor

import (
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

const checkRepository = "backup-store"

var backupChecks = []Check{
	{
		ID: "backups", Group: "backups", Subject: "backups", needs: []string{srcPostgres}, causes: []string{checkRepository},
		Impact: "Replication is not a backup: a DROP TABLE is replicated immediately.",
		Remedy: "Set up an off-site backup repository: pgha backup on STORE. If backups are on, " +
			"pgha backup shows why the last one failed.",
		cluster: decideBackups,
	},
	{
		ID: checkRepository, Group: "backups", Subject: "that each data node can reach the backup repository",
		needs: []string{srcRepository}, dataOnly: true,
		Impact: "A node that cannot reach the repository cannot restore, or archive WAL when it is the primary.",
		Remedy: "Fix the reported error, then test the current repository from both data nodes: pgha backup on STORE.",
		node:   decideRepository,
	},
	{
		ID: "backup-gaps", Group: "backups", Subject: "that no WAL is missing from the backup repository",
		Impact:  "Changes made after a gap cannot be restored until the next full backup.",
		Remedy:  "pgha takes a full backup automatically; pgha backup now --full starts one immediately.",
		cluster: fromStatus(api.CodeWALGap),
	},
	{
		ID: "backup-checksums", Group: "backups", Subject: "that the newest backup has no page checksum errors",
		Impact:  "The node's data is damaged, and a restore of this backup has the same damaged pages.",
		Remedy:  "Check the node's disk, " + api.DamageRemedy + ". Until then, the last good backup does not expire.",
		cluster: fromStatus(api.CodeBackupDamaged),
	},
	{
		ID: "backup-room", Group: "backups", Subject: "free space for the next full backup in a directory repository",
		needs: []string{srcRepository}, causes: []string{checkRepository},
		Impact:  "Without free space, backups fail and unarchived WAL fills the database disk.",
		Remedy:  "Enlarge the repository's disk, or shorten the retention: pgha backup on STORE --keep DAYS.",
		cluster: decideRepositorySpace,
	},
	{
		ID: "backup-key", Group: "backups", Subject: "that the backup repository's access key does not expire soon",
		needs:   []string{srcRepository},
		Impact:  "Once the key expires, backups and archiving fail, and WAL fills the database disk.",
		Remedy:  "Create a new SAS token in Azure, and set it for the current repository: pgha backup on STORE --key-file FILE.",
		cluster: decideRepositoryKey,
	},
	{
		ID: "restore-check", Group: "backups", Subject: "that a recent restore check succeeded",
		causes:  []string{checkRepository, "backup-gaps"},
		Impact:  "An untested backup may not be restorable.",
		Remedy:  "pgha tests a restore weekly. pgha backup check shows the result, and pgha backup check --now runs a test immediately.",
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
	return note("there are no backups: backups are off, and WAL is not archived", "pgha backup on STORE")
}

func decideRepository(o *Observation, f *Facts) verdict {
	if f.Store.Problem == "" {
		return verdict{}
	}
	if path := f.Store.FindDeniedPath(); path != "" {
		remedy := "on each data node where postgres does not own this path: chown -h postgres: " + remedy.Quote(path) +
			"; the directories above it must admit postgres too"
		if b := o.backups(); b != nil && strings.HasPrefix(b.Store, "file:") {
			remedy = "if id -u postgres differs between the data nodes, make it equal (pgha help the-uid-on-a-shared-directory); otherwise, " + remedy
		}
		return warn("cannot read the backups: "+f.Store.Problem, remedy)
	}
	if b := o.backups(); b != nil && b.Store == "" {
		return warn("cannot read the backups on the data nodes' own disks: "+f.Store.Problem,
			"check the load, disks and network of the data nodes, then run pgha doctor again")
	}
	return warn("cannot read the backup repository: "+f.Store.Problem,
		"fix this error, then test the repository from both data nodes: "+o.backupOnCommand())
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
			return warn("not enough free space for the next full backup: "+f.Store.NoRoom, o.backupOnCommand()+" --keep DAYS")
		case f.Store.GivesWay != "":
			return warn("the next full backup fits only if the oldest one is deleted early",
				"enlarge the repository's disk, or "+o.backupOnCommand()+" --keep DAYS")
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
		remedy := "create a new SAS token, then " + o.backupOnCommand() + " --key-file FILE"
		if !expiry.After(o.At) {
			return critical("the backup repository's access key expired on "+expiry.Format(time.DateOnly), remedy)
		}
		return warn(fmt.Sprintf("the backup repository's access key expires in %s, on %s",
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
		return warn(fmt.Sprintf("no restore check has succeeded for %s", formatDuration(o.At.Sub(since))), "pgha backup check --now")
	case !age.Within(since, o.At, api.RestoreCheckMaxAge):
		return warn("the age of the last restore check is unknown, because a clock was ahead", "pgha backup check --now")
	case c != nil && c.FilesOnly != "":
		return note("the restore check verifies only the backup files: "+c.FilesOnly,
			"free up space on a data node, then pgha backup check --now")
	}
	return verdict{}
}

var recoveryChecks = []Check{
	{
		ID: "recovery-key", Group: "backups", Subject: "that the recovery key has been exported",
		Impact: "Without the recovery key, the backups cannot be read after all hosts are lost.",
		Remedy: "Save the output of pgha backup key in a password manager, not on these hosts. " +
			"Save it again whenever the repository or its access key changes.",
		cluster: fromStatus(api.CodeRecoveryKeyUnsaved),
	},
}

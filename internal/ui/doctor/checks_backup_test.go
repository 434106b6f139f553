package doctor

import (
	"time"

	"pgha/api"
)

// withBackups sets up healthy backups and then applies change.
func withBackups(change func(b *api.Backups, n1, n2 *Facts)) func(*Observation, *Facts, *Facts) {
	return func(o *Observation, n1, n2 *Facts) {
		backup := api.Backup{Full: true, Started: now.Add(-3 * time.Hour), Ended: now.Add(-2 * time.Hour)}
		o.Status.Backups = &api.Backups{
			On: true, Store: "azure://acme/pg", Since: now.AddDate(0, -3, 0), LastFull: &backup, Last: &backup,
			Check: &api.RestoreCheck{Node: "n2", Started: now.AddDate(0, 0, -6)},
		}
		for _, f := range []*Facts{n1, n2} {
			f.Store, f.Postgres.ArchiveOn, f.Postgres.Archive = api.StoreLook{On: true}, true, "/usr/bin/timeout 15 /usr/bin/pgbackrest"
		}
		change(o.Status.Backups, n1, n2)
	}
}

var backupCases = []checkCase{
	{"backups", "none", func(*Observation, *Facts, *Facts) {}, Note, "there are no backups", "pgha backup on"},
	{"backups", "nothing is archived", func(_ *Observation, n1, _ *Facts) {
		n1.Postgres.ArchiveOn, n1.Postgres.Archive = true, "/bin/true"
	}, Note, "there are no backups", "pgha backup on"},
	{"backups", "archived by another tool",
		func(_ *Observation, n1, _ *Facts) { n1.Postgres.ArchiveOn, n1.Postgres.Archive = true, "cp" }, OK, "", ""},
	{"backups", "they wait for the second node",
		func(o *Observation, _, _ *Facts) { o.Status.Backups = &api.Backups{Awaited: true} }, OK, "", ""},
	{"backups", "they cannot begin", func(o *Observation, _, _ *Facts) {
		o.Status.Backups = &api.Backups{Awaited: true, Problem: "n2: no room"}
	}, Note, "no backups yet: n2: no room", "pgha backup on"},
	{"backups", "pgha's", withBackups(func(*api.Backups, *Facts, *Facts) {}), OK, "", ""},
	{"backups", "given up", withBackups(func(b *api.Backups, n1, _ *Facts) { b.Paused, n1.Postgres.Archive = true, "/bin/true" }),
		Warning, "WAL is discarded", "make the repository reachable"},
	{"backups", "old", withBackups(func(b *api.Backups, _, _ *Facts) {
		b.Last, b.Problem = &api.Backup{Ended: now.AddDate(0, 0, -3)}, "the last backup has failed: x"
	}), Warning, "no backup has been taken for 3 days: the last backup has failed: x", "pgha backup now"},
	{"archiving", "pgha's backups fail", withBackups(func(_ *api.Backups, n1, _ *Facts) {
		n1.Postgres.ArchiveFailing, n1.Postgres.ArchiveSilent = true, 5*time.Minute
	}),
		Note, "WAL cannot be archived to the backup repository (the last success was 5 minutes ago)", "pgha logs postgres"},
	{checkRepository, "reached", withBackups(func(*api.Backups, *Facts, *Facts) {}), OK, "", ""},
	{checkRepository, "not mounted on one",
		withBackups(func(_ *api.Backups, _, n2 *Facts) { n2.Store.Problem = "the store is empty at this path" }),
		Warning, "empty at this path", "pgha backup on azure://acme/pg"},
	{checkRepository, "slow local disks",
		withBackups(func(b *api.Backups, _, n2 *Facts) { b.Store, n2.Store.Problem = "", "timed out" }),
		Warning, "own disks: timed out", "check the load"},
	{checkRepository, "a file of root", withBackups(func(b *api.Backups, _, n2 *Facts) {
		b.Store, n2.Store.Problem = "", "the user postgres is not permitted to open file '/a b/archive.info' for read: correct the owner"
	}), Warning, "not permitted", "chown -h postgres: '/a b/archive.info'"},
	{checkRepository, "another UID on a share", withBackups(func(b *api.Backups, _, n2 *Facts) {
		b.Store, n2.Store.Problem = "file:///srv/store", "the user postgres is not permitted to open file '/srv/store/a' for read"
	}), Warning, "not permitted", "if id -u postgres differs"},
	{"backup-gaps", "one", withBackups(func(b *api.Backups, _, _ *Facts) { b.Gaps = []string{"a to b"} }),
		Warning, "a to b", "pgha backup now --full"},
	{"backup-gaps", "none", withBackups(func(*api.Backups, *Facts, *Facts) {}), OK, "", ""},
	{"backup-checksums", "no errors", withBackups(func(*api.Backups, *Facts, *Facts) {}), OK, "", ""},
	{"backup-checksums", "a damaged file", withBackups(func(b *api.Backups, _, _ *Facts) {
		b.Damaged = []api.Backup{{Label: "F", DamagedNode: "n2", DamagedFiles: []string{"base/5/16392"}}}
	}), Critical, "base/5/16392; the data on n2", "pgha backup now --full"},
	{"backup-room", "none", withBackups(func(b *api.Backups, _, n2 *Facts) {
		b.Store, n2.Store.NoRoom = "file:///mnt/a b", "the backup would take about 2.0 GB, and 1.0 GB are free"
	}), Warning, "1.0 GB are free", "pgha backup on 'file:///mnt/a b' --keep DAYS"},
	{"backup-room", "by the oldest", withBackups(func(_ *api.Backups, n1, _ *Facts) { n1.Store.GivesWay = "20261201-020000F" }),
		Warning, "the oldest one is deleted", "--keep DAYS"},
	{"backup-key", "for a month", withBackups(func(_ *api.Backups, n1, _ *Facts) { n1.Store.KeyEnds = now.AddDate(0, 1, 0) }), OK, "", ""},
	{"backup-key", "for some days", withBackups(func(_ *api.Backups, n1, n2 *Facts) {
		n1.Store.KeyEnds, n2.Store.KeyEnds = now.AddDate(0, 0, 9), now.AddDate(0, 0, 9)
	}), Warning, "expires in 9 days, on ", "pgha backup on azure://acme/pg --key-file FILE"},
	{"backup-key", "over", withBackups(func(_ *api.Backups, n1, _ *Facts) { n1.Store.KeyEnds = now.Add(-time.Minute) }),
		Critical, "expired on", "new SAS token"},
	{"restore-check", "well", withBackups(func(*api.Backups, *Facts, *Facts) {}), OK, "", ""},
	{"restore-check", "the first is to come",
		withBackups(func(b *api.Backups, _, _ *Facts) { b.Check, b.Since = nil, now.Add(-time.Hour) }), OK, "", ""},
	{"restore-check", "never", withBackups(func(b *api.Backups, _, _ *Facts) { b.Check = nil }),
		Warning, "no restore check has succeeded", "pgha backup check --now"},
	{"restore-check", "long ago", withBackups(func(b *api.Backups, _, _ *Facts) { b.Check.Started = now.AddDate(0, 0, -15) }),
		Warning, "for 15 days", "pgha backup check --now"},
	{"restore-check", "failed", withBackups(func(b *api.Backups, _, _ *Facts) { b.Check.Problem = "table orders is damaged\nand more" }),
		Warning, "table orders is damaged", "pgha backup check"},
	{"restore-check", "no room", withBackups(func(b *api.Backups, _, _ *Facts) {
		b.Check.FilesOnly = "the copy takes 2 GB and there are 1"
	}), Note, "the copy takes 2 GB", "free up space"},
}

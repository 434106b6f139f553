package backup

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

// maxDamagedFiles limits the list that is stored in etcd and printed.
const maxDamagedFiles = 5

// damageLister is implemented by [pgbackrest.Runner].
type damageLister interface {
	Damage(ctx context.Context, repo int, label string) (pgbackrest.Damage, error)
}

// describe converts a backup for the API. For a backup with page checksum errors, it adds the node and the files.
func (m *Manager) describe(ctx context.Context, engine Engine, backup pgbackrest.Backup) api.Backup {
	out := toAPIBackup(backup)
	if lister, ok := engine.(damageLister); ok && backup.Damaged {
		d, err := lister.Damage(ctx, backup.Repo, backup.Label)
		if err != nil {
			m.n.Log.Warn("cannot list the damaged files of a backup", "backup", backup.Label, "err", err)
		}
		out.DamagedNode, out.DamagedFileCount, out.DamagedFiles = d.Source, len(d.Files), d.Files[:min(len(d.Files), maxDamagedFiles)]
	}
	return out
}

// decideSuspects returns the backups as retention must see them: a suspect one counts as damaged. If no full backup is left, the one that
// a restore would try first is exempt.
func decideSuspects(backups []pgbackrest.Backup, evidence pgbackrest.Evidence) []pgbackrest.Backup {
	backups = evidence.Mark(backups)
	best := slices.IndexFunc(backups, func(b pgbackrest.Backup) bool { return isGoodFull(b) && !b.Unrestorable })
	for i, b := range backups {
		backups[i].Damaged = b.IsSuspect()
	}
	if best >= 0 && countGoodFulls(backups) == 0 {
		backups[best].Damaged = false
	}
	return backups
}

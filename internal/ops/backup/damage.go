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

// decideSuspects returns the backups as retention must see them. While damage is known that a backup cannot notice, every backup since
// the last sign of intact data counts as damaged. The oldest is exempt: if no backup is known to be good, it has the best chance.
func decideSuspects(backups []pgbackrest.Backup, check *api.RestoreCheck, nodes ...api.DataState) []pgbackrest.Backup {
	backups = slices.Clone(backups)
	suspect := false // stays set, because a later backup may have an earlier date
	for i, b := range backups {
		failsCheck := check != nil && check.Damaged && b.Stop.After(check.Whole())
		mayHaveDamage := slices.ContainsFunc(nodes, func(state api.DataState) bool { return state.MayTaint(b.Stop) })
		suspect = i > 0 && (suspect || failsCheck || mayHaveDamage)
		if suspect {
			backups[i].Damaged = true
		}
	}
	return backups
}

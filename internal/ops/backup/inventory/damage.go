package inventory

import (
	"context"

	"pgha/api"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// maxDamagedFiles limits the list that is stored in etcd and printed.
const maxDamagedFiles = 5

// damageLister is implemented by [pgbackrest.Runner].
type damageLister interface {
	Damage(ctx context.Context, repo int, label string) (pgbackrest.Damage, error)
}

// Describe converts a backup for the API. For a backup with page checksum errors, it adds the node and the files.
func (inv *Inventory) Describe(ctx context.Context, engine repository.Engine, backup pgbackrest.Backup) api.Backup {
	out := repository.ToAPIBackup(backup)
	if lister, ok := engine.(damageLister); ok && backup.Damaged {
		d, err := lister.Damage(ctx, backup.Repo, backup.Label)
		if err != nil {
			inv.n.Log.Warn("cannot list the damaged files of a backup", "backup", backup.Label, "err", err)
		}
		out.DamagedNode, out.DamagedFileCount = d.Source, len(d.Files)
		out.DamagedFiles = d.Files[:min(len(d.Files), maxDamagedFiles)]
	}
	return out
}

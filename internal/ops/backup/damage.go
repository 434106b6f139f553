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

// withSuspects applies [decideSuspects] with the last restore check.
func (m *Manager) withSuspects(backups []pgbackrest.Backup) []pgbackrest.Backup {
	if status := m.n.World().Backups; status != nil {
		return decideSuspects(backups, status.Check)
	}
	return backups
}

// decideSuspects returns the backups as retention must see them. While the restore check finds damage, every backup since the last
// successful check counts as damaged. The oldest is exempt: if no backup is known to be good, it has the best chance.
func decideSuspects(backups []pgbackrest.Backup, check *api.RestoreCheck) []pgbackrest.Backup {
	if check == nil || !check.Damaged {
		return backups
	}
	backups = slices.Clone(backups)
	for i, b := range backups {
		if i > 0 && b.Stop.After(check.Whole()) {
			backups[i].Damaged = true
		}
	}
	return backups
}

// decideProtected returns the labels of the last backup that is not damaged and of the backups that it needs.
// It returns nil if that backup is the newest one or does not exist.
func decideProtected(backups []pgbackrest.Backup) []string {
	if len(backups) == 0 || !backups[len(backups)-1].Damaged {
		return nil
	}
	for _, b := range slices.Backward(backups) {
		if !b.Damaged {
			return append([]string{b.Label}, b.DependsOn...)
		}
	}
	return nil
}

// decideExpendable returns the oldest full backup that is neither protected nor the newest full one, or "".
func decideExpendable(backups []pgbackrest.Backup) string {
	protected := decideProtected(backups)
	for _, b := range backups[:len(backups)-len(sinceLastFull(backups))] {
		if b.Full && !slices.Contains(protected, b.Label) {
			return b.Label
		}
	}
	return ""
}

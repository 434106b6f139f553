package backup

import (
	"context"
	"maps"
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

// withSuspects applies [decideSuspects] with the last restore check and the nodes' known damage.
func (m *Manager) withSuspects(backups []pgbackrest.Backup) []pgbackrest.Backup {
	w := m.n.World()
	var check *api.RestoreCheck
	if w.Backups != nil {
		check = w.Backups.Check
	}
	return decideSuspects(backups, check, slices.Collect(maps.Values(w.Data))...)
}

// decideSuspects returns the backups as retention must see them. While damage is known that a backup cannot notice, every backup since
// the last sign of intact data counts as damaged. The oldest is exempt: if no backup is known to be good, it has the best chance.
func decideSuspects(backups []pgbackrest.Backup, check *api.RestoreCheck, nodes ...api.DataState) []pgbackrest.Backup {
	backups = slices.Clone(backups)
	for i, b := range backups {
		failsCheck := check != nil && check.Damaged && b.Stop.After(check.Whole())
		mayHaveDamage := slices.ContainsFunc(nodes, func(state api.DataState) bool { return state.MayTaint(b.Stop) })
		if i > 0 && (failsCheck || mayHaveDamage) {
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

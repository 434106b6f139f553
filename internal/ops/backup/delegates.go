package backup

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// The daemon and other features reach the parts of the Manager through these methods.

// Load reads the settings from disk, for a start without a quorum.
func (m *Manager) Load() error { return m.settings.Load() }

// ArchiveCommand returns archive_command, or "" while backups are off. parameters are the cluster's PostgreSQL settings.
func (m *Manager) ArchiveCommand(parameters map[string]string) string {
	return m.settings.ArchiveCommand(parameters)
}

// KeyExpiry returns when the repository's access key expires, or zero if it states no expiry.
func (m *Manager) KeyExpiry() time.Time { return m.settings.KeyExpiry() }

// HasExternalRepository reports whether hosts outside the cluster can reach its repository.
func (m *Manager) HasExternalRepository() bool { return m.settings.HasExternalRepository() }

// SettingsRevision changes with the backup settings.
func (m *Manager) SettingsRevision() int64 { return m.settings.SettingsRevision() }

// RestartWindowOps returns the etcd writes that start the recovery window again.
func (m *Manager) RestartWindowOps() ([]clientv3.Op, error) { return m.settings.RestartWindowOps() }

// DetachOps returns the etcd writes that turn backups off and forget every repository.
func (m *Manager) DetachOps() ([]clientv3.Op, error) { return m.settings.DetachOps() }

// ArchiveReport returns the primary's archiving progress, or nil on a replica or while backups are off.
func (m *Manager) ArchiveReport(primary bool) *api.ArchiveReport { return m.archiver.Report(primary) }

// UnblockShutdown keeps an unreachable repository from delaying PostgreSQL's shutdown.
func (m *Manager) UnblockShutdown() { m.archiver.UnblockShutdown() }

// CurrentRepository returns a reader of the repositories that receive WAL. isOn is false while backups are off.
func (m *Manager) CurrentRepository() (_ repository.Reader, isOn bool) {
	return m.repos.CurrentRepository()
}

// ContinuedRepository returns the last former repository together with the WAL of the present one, if there are both.
func (m *Manager) ContinuedRepository() (_ *repository.Continued, exists bool) {
	return m.repos.ContinuedRepository()
}

// FormerRepositories returns the repositories that no longer receive WAL, newest first.
func (m *Manager) FormerRepositories() []repository.FormerRepository {
	return m.repos.FormerRepositories()
}

// OwnRepository opens the repository that this node reads without another node, or returns nil if there is none.
func (m *Manager) OwnRepository(ctx context.Context) (r *pgbackrest.Runner, local bool, err error) {
	return m.repos.OwnRepository(ctx)
}

// ReadArchived returns a small file of the WAL archive, such as a timeline's history.
func (m *Manager) ReadArchived(ctx context.Context, name string) ([]byte, error) {
	return m.repos.ReadArchived(ctx, name)
}

// UpgradeStanza makes the repository accept the running database after a change of major version.
func (m *Manager) UpgradeStanza(ctx context.Context) error { return m.repos.UpgradeStanza(ctx) }

// ListRepository lists the backups in the repository.
func (m *Manager) ListRepository(ctx context.Context) ([]api.Backup, error) {
	return m.inventory.ListRepository(ctx)
}

// StoredGenerations returns the generations that have a recovery bundle in the external repository.
func (m *Manager) StoredGenerations(ctx context.Context, r pgbackrest.Runner) ([]selffence.Generation, error) {
	return m.bundles.StoredGenerations(ctx, r)
}

// IsRunning reports whether this node is taking a backup.
func (m *Manager) IsRunning() bool { return m.taker.IsRunning() }

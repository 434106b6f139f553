package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/ops/backup/archiving"
	"pgha/internal/pg/pgbackrest"
)

const installRetryDelay = time.Minute

// Reconcile applies the cluster's backup settings to this host. The daemon calls it in every reconcile pass.
func (m *Manager) Reconcile(ctx context.Context) error {
	v, _ := m.settings.Get()
	m.n.ProblemContext(ctx, api.CodeBackupIdentity, m.repos.ReconcileSAS(ctx, v))
	if !v.On {
		m.n.ProblemContext(ctx, api.CodeBackupInstall, nil)
		// The file contains the repository's access key.
		if err := os.Remove(m.n.Paths.BackupConf()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the backup configuration: %w", err)
		}
		return nil
	}
	if m.archiver.KeepBlocked() {
		return nil
	}
	if _, err := os.Stat(pgbackrest.Program); err != nil {
		m.installInBackground(ctx)
		return errors.New("WAL accumulates on this disk, because pgBackRest is not installed yet")
	}
	m.n.ProblemContext(ctx, api.CodeBackupInstall, nil) // it may have been installed manually
	_, err := m.repos.WriteConfig(m.n.Paths.BackupConf(), v, nil)
	return err
}

// installInBackground installs pgBackRest on a node that was unreachable, or had not joined, when backups were enabled.
func (m *Manager) installInBackground(ctx context.Context) {
	if !m.installing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer m.installing.Store(false)
		err := m.programs.InstallPgBackRest(ctx)
		m.n.ProblemContext(ctx, api.CodeBackupInstall, err)
		if err != nil {
			poll.Sleep(ctx, installRetryDelay)
		}
		m.n.Wake()
	}()
}

// RearchiveBeforePromotion queues the WAL that the former primary has not archived, because that node may never return. Errors
// are only logged: the promotion has priority.
func (m *Manager) RearchiveBeforePromotion() {
	v, _ := m.settings.Get()
	if !v.On || v.Paused {
		return
	}
	if v.UsesLocalRepos() {
		go m.local.ExcludeUnreachable(v) // the promotion does not wait
	}
	progress := archiving.Progress{Last: m.n.Peers.LastArchivedWAL(), Since: v.Since, Switches: m.n.World().View.History}
	files, err := archiving.Rearchive(m.n.Config.Postgres.DataDir, progress)
	if err != nil {
		m.n.Log.Warn("WAL that the former primary had not archived may be missing in the repository", "err", err)
		return
	}
	m.n.Log.Info("archiving WAL that the former primary may not have archived", "files", len(files))
}

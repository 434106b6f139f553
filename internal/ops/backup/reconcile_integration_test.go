//go:build integration || full

package backup

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

// A failed installation is no longer reported once pgBackRest is installed or not needed.
func TestReconcileClearsInstallProblem(t *testing.T) {
	_, err := os.Stat(pgbackrest.Program)
	must.Succeed(t, err)
	for _, on := range []bool{true, false} {
		n, b := newNode(nil, -1)
		n.Paths = config.Paths{Etc: t.TempDir(), Lib: t.TempDir(), Run: t.TempDir()}
		b.repos.User = func() *syscall.Credential { return &syscall.Credential{} }
		b.settings.Set(settings.Stored{On: on})
		n.Problem(api.CodeBackupInstall, errors.New("no network"))
		_ = b.Reconcile(t.Context()) // fails without settings
		if problem := n.Problems()[api.CodeBackupInstall.Label()]; problem != "" {
			t.Errorf("with backups on (%v): %s", on, problem)
		}
	}
}

func TestRestoreReadsWhileArchivingIsBlocked(t *testing.T) {
	n, b := newNode(nil, -1)
	n.Paths = config.Paths{Etc: t.TempDir(), Lib: t.TempDir(), Run: t.TempDir()}
	n.State.ClusterID, n.Config.Postgres.DataDir = "cluster", t.TempDir()
	b.repos.User = func() *syscall.Credential { return &syscall.Credential{} }
	if _, isOn := b.CurrentRepository(); isOn {
		t.Error("there is a repository while backups are off")
	}
	b.settings.Set(settings.Stored{
		On: true, Settings: settings.Settings{Store: "file:///srv/store"}, Secrets: settings.Secrets{Passphrase: "secret"},
	})
	reader, isOn := b.CurrentRepository()
	if _, err := os.Stat(reader.Config); !isOn || err != nil {
		t.Errorf("without the configuration of archive_command, backups are on: %v, and the reader's file: %v", isOn, err)
	}
	if _, err := os.Stat(n.Paths.BackupConf()); err == nil {
		t.Error("the reader has unblocked archiving")
	}
}

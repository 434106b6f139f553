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

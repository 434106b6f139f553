//go:build integration || full

package backup

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/pgbackrest"
)

// An installation that has failed is no problem any more once pgBackRest is there, or not needed.
func TestInstalledByHand(t *testing.T) {
	_, err := os.Stat(pgbackrest.Program)
	must(t, err)
	for _, on := range []bool{true, false} {
		n, b := newNode(t, cluster.RoleData, nil, -1)
		n.Paths = config.Paths{Lib: t.TempDir(), Run: t.TempDir()}
		b.host.User = func() *syscall.Credential { return &syscall.Credential{} }
		b.stored.value.On = on
		n.Problem(api.CodeBackupInstall, errors.New("no network"))
		_ = b.Follow(t.Context()) // it has no settings
		if why := n.Problems()[api.CodeBackupInstall.Label()]; why != "" {
			t.Errorf("with backups on (%v): %s", on, why)
		}
	}
}

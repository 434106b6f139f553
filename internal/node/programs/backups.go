package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/internal/pg/pgbackrest"
	"pgha/systemd"
)

// InstallBackupsHere installs pgBackRest where it is missing, also on a host that is no node
// yet. The service that its package brings is for hosts that reach each other by it.
func InstallBackupsHere(ctx context.Context, p config.Paths, out io.Writer) error {
	if _, err := os.Stat(pgbackrest.Program); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := host.InstallPackages(ctx, []host.Package{{Name: "pgbackrest", Purpose: "makes backups"}}, out); err != nil {
		return err
	}
	_, err := systemd.Quiesce(ctx, p.Units(), "pgbackrest.service")
	return err
}

// InstallBackups installs pgBackRest on this host. It goes on when whoever asked has gone:
// half an installation is worst.
func (ps *Programs) InstallBackups(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), PackagesTimeout)
	defer cancel()
	if err := ps.onHost(ctx, hostBackups); err != nil {
		return fmt.Errorf("install pgBackRest: %w", err)
	}
	return nil
}

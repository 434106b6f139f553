package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"pgha/internal/base/apt"
	"pgha/internal/model/config"
	"pgha/internal/pg/pgbackrest"
	"pgha/systemd"
)

// EnsurePgBackRest installs pgBackRest if it is missing, even on a host that is not a node yet. It disables the packaged service,
// which only serves connections between hosts.
func EnsurePgBackRest(ctx context.Context, p config.Paths, out io.Writer) error {
	if _, err := os.Stat(pgbackrest.Program); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := apt.Reinstall(ctx, "pgbackrest", out); err != nil {
		return err
	}
	_, err := systemd.Quiesce(ctx, p.Units(), "pgbackrest.service")
	return err
}

// InstallPgBackRest installs pgBackRest from the daemon. It ignores cancellation to avoid a partial installation.
func (m *Manager) InstallPgBackRest(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), PackagesTimeout)
	defer cancel()
	if err := m.runOnHost(ctx, hostInstallPgBackRest); err != nil {
		return fmt.Errorf("install pgBackRest: %w", err)
	}
	return nil
}

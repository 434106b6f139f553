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

// InstallPackages installs additional packages without restarting any process.
func (m *Manager) InstallPackages(ctx context.Context, names ...string) error {
	return m.changePackages(ctx, hostInstall, names...)
}

// InstallExtension installs an extension's package. It returns [apt.ErrPrimaryInUse] if that would upgrade PostgreSQL.
func (m *Manager) InstallExtension(ctx context.Context, name string) error {
	return m.changePackages(ctx, hostInstallExtension, name)
}

// RemovePackages removes packages that are no longer in use.
func (m *Manager) RemovePackages(ctx context.Context, names ...string) error {
	return m.changePackages(ctx, hostRemove, names...)
}

func (m *Manager) changePackages(ctx context.Context, task string, names ...string) error {
	m.packages.upgradeMu.Lock()
	defer m.packages.upgradeMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, PackagesTimeout)
	defer cancel()
	return m.runOnHost(ctx, task, names...)
}

// MarkPackagesManual protects this node's packages from apt autoremove. PostgreSQL was installed as a dependency, and after a
// distribution upgrade nothing depends on it. A failure is only logged; pgha doctor reports it.
func (m *Manager) MarkPackagesManual(ctx context.Context) error {
	if m.host.Foreground {
		return nil // possibly a container, or a host that pgha does not manage
	}
	names, err := apt.AutoInstalled(m.n.Config.PGMajor())
	if err == nil && len(names) > 0 {
		ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
		defer cancel()
		err = m.runOnHost(ctx, hostMarkManual, names...)
	}
	if err != nil {
		m.n.Log.Warn("apt may remove packages that this node needs", "packages", names, "err", err)
	}
	return nil
}

// EnsurePgBackRest installs pgBackRest if it is missing, even on a host that is not a node yet. It disables the packaged service,
// which only serves connections between hosts.
func EnsurePgBackRest(ctx context.Context, p config.Paths, out io.Writer) error {
	if _, err := os.Stat(pgbackrest.Program); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := apt.InstallPackages(ctx, []apt.Package{{Name: "pgbackrest", Purpose: "makes backups"}}, out); err != nil {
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

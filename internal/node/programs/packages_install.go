package programs

import (
	"context"

	"pgha/internal/base/apt"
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
	if m.deps.Foreground {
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

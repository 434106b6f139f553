package programs

import (
	"context"

	"pgha/internal/base/apt"
)

// InstallPackages installs additional packages without restarting any process.
func (ps *Manager) InstallPackages(ctx context.Context, names ...string) error {
	return ps.changePackages(ctx, hostInstall, names...)
}

// RemovePackages removes packages that are no longer in use.
func (ps *Manager) RemovePackages(ctx context.Context, names ...string) error {
	return ps.changePackages(ctx, hostRemove, names...)
}

func (ps *Manager) changePackages(ctx context.Context, task string, names ...string) error {
	ps.packages.upgradeMu.Lock()
	defer ps.packages.upgradeMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, PackagesTimeout)
	defer cancel()
	return ps.runOnHost(ctx, task, names...)
}

// MarkPackagesManual protects this node's packages from apt autoremove. PostgreSQL was installed as a dependency, and after a
// distribution upgrade nothing depends on it. A failure is only logged; pgha doctor reports it.
func (ps *Manager) MarkPackagesManual(ctx context.Context) error {
	if ps.host.Foreground {
		return nil // possibly a container, or a host that pgha does not manage
	}
	names, err := apt.AutoInstalled(ps.n.Config.PGMajor())
	if err == nil && len(names) > 0 {
		ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
		defer cancel()
		err = ps.runOnHost(ctx, hostMarkManual, names...)
	}
	if err != nil {
		ps.n.Log.Warn("apt may remove packages that this node needs", "packages", names, "err", err)
	}
	return nil
}

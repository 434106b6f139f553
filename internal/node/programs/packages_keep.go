package programs

import (
	"context"

	"pgha/internal/base/host"
)

// InstallPackages installs packages beside those that run, and restarts nothing.
func (ps *Programs) InstallPackages(ctx context.Context, names ...string) error {
	return ps.changePackages(ctx, hostInstall, names...)
}

// RemovePackages removes packages that nothing runs from any more.
func (ps *Programs) RemovePackages(ctx context.Context, names ...string) error {
	return ps.changePackages(ctx, hostRemove, names...)
}

func (ps *Programs) changePackages(ctx context.Context, task string, names ...string) error {
	ps.packages.upgrading.Lock()
	defer ps.packages.upgrading.Unlock()
	ctx, cancel := context.WithTimeout(ctx, PackagesTimeout)
	defer cancel()
	return ps.onHost(ctx, task, names...)
}

// KeepPackages has apt keep the packages that this node runs on. PostgreSQL's came as
// a dependency: after an upgrade of the distribution nothing depends on it any more,
// and apt autoremove would take it from under the database. It is no fault of the
// node's if that fails: pgha doctor tells.
func (ps *Programs) KeepPackages(ctx context.Context) error {
	if ps.host.Foreground {
		return nil // the host may be a container, or somebody else's
	}
	names, err := host.AutoInstalled(ps.n.Config.PGMajor())
	if err == nil && len(names) > 0 {
		ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
		defer cancel()
		err = ps.onHost(ctx, hostWanted, names...)
	}
	if err != nil {
		ps.n.Log.Warn("apt may remove packages that this node needs", "packages", names, "err", err)
	}
	return nil
}

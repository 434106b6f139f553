package upgrade

import (
	"context"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
)

const installedCheckInterval = 5 * time.Second

// installedJob detects that the installed binary was replaced, for example by a package. It restarts nothing: the new binary
// runs after the next start or upgrade.
func (m *Manager) installedJob() schedule.Job {
	var last os.FileInfo
	check := func(ctx context.Context) error {
		last = m.checkInstalled(ctx, last)
		return nil
	}
	return schedule.Job{Name: "watch the installed program", Every: installedCheckInterval, Run: check}
}

// checkInstalled records the installed version if it differs from the running version. It inspects each file once; last is the
// previously inspected file.
func (m *Manager) checkInstalled(ctx context.Context, last os.FileInfo) os.FileInfo {
	running, err := os.Stat(selfExe)
	if err != nil {
		return last
	}
	current, err := os.Stat(m.image.Installed)
	if err != nil || os.SameFile(running, current) || m.image.activeTrial() != nil {
		m.installedVersion.Store("")
		return nil
	}
	if last != nil && os.SameFile(last, current) && last.ModTime().Equal(current.ModTime()) {
		return last
	}
	info, _, err := Inspect(ctx, m.image.Installed)
	switch {
	case err != nil:
		m.n.Log.Debug("cannot tell the version of the installed program", "err", err)
		return nil // the file may still be incomplete
	case info.Version == api.Version:
		m.installedVersion.Store("")
	default:
		m.n.Log.Info("another version is installed", "version", info.Version, "runs", api.Version)
		m.installedVersion.Store(info.Version)
	}
	return current
}

// InstalledVersion returns the installed version if another version is running, or "".
func (m *Manager) InstalledVersion() string {
	v, _ := m.installedVersion.Load().(string)
	return v
}

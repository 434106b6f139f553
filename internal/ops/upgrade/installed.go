package upgrade

import (
	"context"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

const installedCheckInterval = 5 * time.Second

// WatchInstalled detects that the installed binary was replaced, for example by a package. It restarts nothing: the new binary
// runs after the next start or upgrade.
func (n *Manager) WatchInstalled(ctx context.Context) error {
	var last os.FileInfo
	for {
		last = n.checkInstalled(ctx, last)
		if !node.Sleep(ctx, installedCheckInterval) {
			return nil
		}
	}
}

// checkInstalled records the installed version if it differs from the running version. It inspects each file once; last is the
// previously inspected file.
func (n *Manager) checkInstalled(ctx context.Context, last os.FileInfo) os.FileInfo {
	running, err := os.Stat(selfExe)
	if err != nil {
		return last
	}
	current, err := os.Stat(n.image.Installed)
	if err != nil || os.SameFile(running, current) || n.image.activeTrial() != nil {
		n.installedVersion.Store("")
		return nil
	}
	if last != nil && os.SameFile(last, current) && last.ModTime().Equal(current.ModTime()) {
		return last
	}
	info, _, err := Inspect(ctx, n.image.Installed)
	switch {
	case err != nil:
		n.Log.Debug("cannot tell the version of the installed program", "err", err)
		return nil // the file may still be incomplete
	case info.Version == api.Version:
		n.installedVersion.Store("")
	default:
		n.Log.Info("another version is installed", "version", info.Version, "runs", api.Version)
		n.installedVersion.Store(info.Version)
	}
	return current
}

// InstalledVersion returns the installed version if another version is running, or "".
func (n *Manager) InstalledVersion() string {
	v, _ := n.installedVersion.Load().(string)
	return v
}

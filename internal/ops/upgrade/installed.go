package upgrade

import (
	"context"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

// installedLooked is how often it is looked whether somebody, as a package does, has
// installed another program.
const installedLooked = 5 * time.Second

// WatchInstalled notices another program in the place of the installed one. It runs with
// the next start, or by an upgrade; nothing is started for it.
func (n *Upgrades) WatchInstalled(ctx context.Context) error {
	var last os.FileInfo
	for {
		last = n.lookInstalled(ctx, last)
		if !node.Sleep(ctx, installedLooked) {
			return nil
		}
	}
}

// lookInstalled notes the version of the installed program if it is another one than
// runs. It asks each file once: last is the one that it has asked.
func (n *Upgrades) lookInstalled(ctx context.Context, last os.FileInfo) os.FileInfo {
	mine, err := os.Stat(ownImage)
	if err != nil {
		return last
	}
	now, err := os.Stat(n.image.Installed)
	if err != nil || os.SameFile(mine, now) || n.image.onTrial() != nil {
		n.installed.Store("")
		return nil
	}
	if last != nil && os.SameFile(last, now) && last.ModTime().Equal(now.ModTime()) {
		return last
	}
	info, _, err := Inspect(ctx, n.image.Installed)
	switch {
	case err != nil:
		n.Log.Debug("cannot tell the version of the installed program", "err", err)
		return nil // it may be on its way
	case info.Version == api.Version:
		n.installed.Store("")
	default:
		n.Log.Info("another version is installed", "version", info.Version, "runs", api.Version)
		n.installed.Store(info.Version)
	}
	return now
}

// Installed is the version of the installed program where another one runs; else "".
func (n *Upgrades) Installed() string {
	v, _ := n.installed.Load().(string)
	return v
}

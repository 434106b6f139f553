package programs

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/apt"
	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
	"pgha/systemd"
)

const (
	// hostSecurityUpdates is the host task that installs the pending security updates.
	hostSecurityUpdates = "security-updates"
	// hostOtherUpdates does the same, but keeps the packages of PostgreSQL.
	hostOtherUpdates = "other-updates"
)

// installedUpdatesPath is the file in which the host task lists the installed updates for the daemon.
func installedUpdatesPath(p config.Paths) string { return filepath.Join(p.Run, "installed-updates") }

// InstallSecurityUpdates installs security updates from outside the sandbox, also on a witness, and returns them as NAME=VERSION.
func InstallSecurityUpdates(ctx context.Context, p config.Paths, binary string, keepPostgres bool) ([]string, error) {
	task := hostSecurityUpdates
	if keepPostgres {
		task = hostOtherUpdates
	}
	if err := runOutsideSandbox(ctx, p, binary, task); err != nil {
		return nil, err
	}
	list, err := os.ReadFile(installedUpdatesPath(p))
	if err != nil {
		return nil, fmt.Errorf("read the list of installed updates: %w", err)
	}
	return strings.Fields(string(list)), nil
}

func runSecurityUpdates(ctx context.Context, p config.Paths, keepPostgres bool, out io.Writer) error {
	if !systemd.Available() {
		return systemd.ErrNoSystemd
	}
	updates, err := apt.InstallSecurityUpdates(ctx, primaryMajor(p), keepPostgres, out)
	if err != nil {
		return err
	}
	return fsx.WriteFile(installedUpdatesPath(p), []byte(strings.Join(updates, "\n")), 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// ScanRestarts makes the next report show the restarts that a package upgrade has just made necessary.
func (m *Manager) ScanRestarts(ctx context.Context) { m.refreshPendingRestarts(ctx) }

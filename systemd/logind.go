package systemd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/coreos/go-systemd/v22/dbus"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
)

// LogindPath is the file that keeps logind from removing PostgreSQL's shared memory. The last file in that directory wins.
//
// A private IPC namespace cannot replace it: PostgreSQL outlives a restart of the unit, and a new postmaster must see the shared
// memory of the old one's backends.
const LogindPath = "/etc/systemd/logind.conf.d/zz-pgha.conf"

const logindConfig = `# Written by pgha; pgha reset removes it.
# postgres is not a system user here. At its last logout, logind would remove
# PostgreSQL's shared memory, and all new sessions would fail.
[Login]
RemoveIPC=no
`

// SharedMemoryKept reports whether LogindPath is current, or not needed because postgres is a system user.
func SharedMemoryKept() bool {
	if !host.IsRegularUser("postgres") {
		return true
	}
	text, err := os.ReadFile(LogindPath)
	return err == nil && string(text) == logindConfig
}

// keepSharedMemory writes LogindPath if it is needed.
func keepSharedMemory(ctx context.Context, conn *dbus.Conn) error {
	if SharedMemoryKept() {
		return nil
	}
	err := fsx.MakeDir(filepath.Dir(LogindPath), 0o755, fsx.KeepOwner, fsx.KeepOwner)
	if err == nil {
		err = fsx.WriteFile(LogindPath, []byte(logindConfig), 0o644, fsx.KeepOwner, fsx.KeepOwner)
	}
	if err != nil {
		return fmt.Errorf("set RemoveIPC=no for logind: %w", err)
	}
	reloadLogind(ctx, conn)
	return nil
}

// removeLogindConfig removes LogindPath. A missing file is not an error.
func removeLogindConfig(ctx context.Context, conn *dbus.Conn) error {
	err := os.Remove(LogindPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove the setting for logind: %w", err)
	}
	_ = os.Remove(filepath.Dir(LogindPath)) // only if it is empty
	reloadLogind(ctx, conn)
	return nil
}

// reloadLogind uses a signal, because Debian 12's unit has no reload command. It fails if logind does not run, which then reads its
// files at its start.
func reloadLogind(ctx context.Context, conn *dbus.Conn) {
	_ = conn.KillUnitWithTarget(ctx, "systemd-logind.service", dbus.Main, int32(syscall.SIGHUP))
}

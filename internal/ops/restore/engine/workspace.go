package engine

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/external"
	"pgha/internal/pg/pgtool"
)

// Workspace holds the directories and environment of a single temporary server.
type Workspace struct {
	// Dir holds the data. It is on the live database's disk, which has the space.
	Dir string
	// RunDir holds the log and the socket directory, and belongs to root.
	RunDir string
	BinDir string // PostgreSQL binaries
	// UID and GID identify the PostgreSQL user.
	UID, GID int
	// Command returns a command that runs as that user.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Settings are the cluster's current PostgreSQL settings.
	Settings map[string]string

	// ExistingData is a data directory outside Dir, or "" for a new copy from a repository.
	ExistingData string
	// HighestTimeline is the highest timeline ID in use. A new timeline gets a higher ID.
	HighestTimeline uint32
	// ExternalDirs hold the copy's tablespaces and WAL outside Dir.
	ExternalDirs []string
	// External describes the effect of the recovery on other systems.
	External external.State
}

// SocketDir returns the socket directory, which only root and the PostgreSQL user can enter.
func (w Workspace) SocketDir() string { return filepath.Join(w.RunDir, "socket") }

// DataDir returns the data directory that the recovery works on.
func (w Workspace) DataDir() string {
	return cmp.Or(w.ExistingData, filepath.Join(w.Dir, "data"))
}

func (w Workspace) tablespacesDir() string { return filepath.Join(w.Dir, "spaces") }

func (w Workspace) logPath() string { return filepath.Join(w.RunDir, "server.log") }

// Tools returns PostgreSQL's programs, which run as its user.
func (w Workspace) Tools() pgtool.Tools { return pgtool.Tools{BinDir: w.BinDir, Command: w.Command} }

// RunTool runs a PostgreSQL binary and returns its standard output.
func (w Workspace) RunTool(ctx context.Context, program string, args ...string) (string, error) {
	out, err := w.Tools().Run(ctx, program, args...)
	return out.Stdout, err
}

// Clear kills all processes in the workspace, including orphans of a crashed daemon, and deletes its directories.
func (w Workspace) Clear(ctx context.Context) error {
	if err := pgtool.KillAllIn(ctx, w.DataDir()); err != nil {
		return err
	}
	if w.ExistingData == "" { // a half-deleted copy must not count as restored
		if err := fsx.RemoveDurably(filepath.Join(w.DataDir(), MarkerFile)); err != nil {
			return fmt.Errorf("remove the temporary instance: %w", err)
		}
	}
	for _, dir := range append([]string{w.Dir, w.RunDir}, w.ExternalDirs...) {
		if err := fsx.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the temporary instance: %w", err)
		}
	}
	return nil
}

// KillProcesses kills all processes in the workspace and keeps the data.
func (w Workspace) KillProcesses(ctx context.Context) error {
	if err := pgtool.KillAllIn(ctx, w.DataDir()); err != nil {
		return err
	}
	// After a crash this file remains, and pgBackRest refuses a directory that has it.
	if err := fsx.RemoveAll(filepath.Join(w.DataDir(), "postmaster.pid")); err != nil {
		return fmt.Errorf("remove the lock file of a crashed server: %w", err)
	}
	if err := fsx.RemoveAll(w.RunDir); err != nil {
		return fmt.Errorf("remove the temporary instance's directory: %w", err)
	}
	return nil
}

// recreate deletes an earlier attempt and creates empty directories.
func (w Workspace) recreate(ctx context.Context, dirs ...string) error {
	err := cmp.Or(w.Clear(ctx), w.MakeParents())
	for i := 0; err == nil && i < len(dirs); i++ {
		err = w.Mkdir(dirs[i])
	}
	return err
}

// MakeParents creates the missing directories above the workspace and the data directory. Existing ones stay as they are.
func (w Workspace) MakeParents() error {
	parent := filepath.Dir(w.Dir)
	if !datadirs.IsMissing(parent) {
		return nil
	}
	if above := filepath.Dir(parent); datadirs.IsMissing(above) {
		if err := fsx.MakeDir(above, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	return fsx.MakeDir(parent, 0o750, w.UID, w.GID)
}

// Mkdir creates a directory for PostgreSQL's user.
func (w Workspace) Mkdir(dir string) error {
	create := fsx.NewDir
	if slices.Contains(w.ExternalDirs, dir) { // the path comes from a link in the data directory
		create = fsx.ChosenBy(w.UID).NewDir
	}
	if err := create(dir, 0o700, w.UID, w.GID); err != nil {
		return fmt.Errorf("create a directory for the temporary instance: %w", err)
	}
	return nil
}

// ChownTree gives all files below dir to the PostgreSQL user. pgBackRest aborts at the first file of another owner, such as a
// symlink created by root, when the data is already inconsistent.
func (w Workspace) ChownTree(dir string) error {
	open := fsx.OpenRoot
	if dir != w.DataDir() { // the path comes from a link in the data directory
		open = fsx.ChosenBy(w.UID).OpenRoot
	}
	root, err := open(dir)
	if err != nil {
		return fmt.Errorf("check the owner of the data: %w", err)
	}
	defer func() { _ = root.Close() }()
	err = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := d.Info()
		if err != nil {
			return err
		}
		if owner, ok := st.Sys().(*syscall.Stat_t); ok && int(owner.Uid) == w.UID && int(owner.Gid) == w.GID {
			return nil
		}
		return root.Lchown(name, w.UID, w.GID)
	})
	if err != nil {
		return fmt.Errorf("change the data's owner to the PostgreSQL user: %w", err)
	}
	return nil
}

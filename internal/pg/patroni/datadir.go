package patroni

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
)

// DataDirInfo describes a data directory, based on its files.
type DataDirInfo struct {
	State    DataDirState
	Major    int    // of PostgreSQL; 0 when PG_VERSION is missing or damaged
	SystemID string // as Patroni writes it; empty unless State is DataDirValid
	// Unfinished is the operation that fills or deletes the data, or was interrupted. State is then DataDirPartial.
	Unfinished Operation
	// Lacks names a part of the database that is lost, such as "base". The data then cannot serve, whatever State is.
	Lacks string
	// CleanShutdown: PostgreSQL shut down cleanly and needs no recovery.
	CleanShutdown bool
	// Running: the process in postmaster.pid is alive and has this working directory.
	Running bool
	PID     int // of that process
	// Standby: a signal file tells PostgreSQL to start as a standby or in recovery.
	Standby bool
	// Recovery: the signal file is recovery.signal, left by a restore.
	Recovery bool
	// HasBackupLabel: the directory is a base backup that has not been recovered yet.
	HasBackupLabel bool
	// HasConfig: postgresql.conf (or Patroni's copy) is in the directory. Patroni needs it there; Debian's packages keep it in
	// /etc/postgresql.
	HasConfig bool
	// HasTablespaces: some data is stored outside the directory.
	HasTablespaces bool
	UID, GID       int // owner of the directory
}

// readControl returns the header of the pg_control in dir. ok is false unless the file is plausible and has a system identifier that
// Patroni accepts.
func readControl(dir string) (header pgdata.ControlHeader, ok bool) {
	header, ok = pgdata.ReadControlHeader(dir)
	return header, ok && validSystemID(strconv.FormatUint(header.SystemID, 10))
}

// SystemID returns the system identifier of the data in dir in Patroni's format, or "" if there is none.
func SystemID(dir string) string {
	control, ok := readControl(dir)
	if !ok {
		return ""
	}
	return strconv.FormatUint(control.SystemID, 10)
}

// InspectDataDir describes dir without modifying it. A missing or empty directory is DataDirEmpty, not an error.
func InspectDataDir(dir string) (DataDirInfo, error) {
	var info DataDirInfo
	stat, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return info, nil
	case err != nil:
		return info, fmt.Errorf("inspect data directory: %w", err)
	case !stat.IsDir():
		return info, fmt.Errorf("inspect data directory: %s is not a directory", dir)
	}
	if owner, ok := stat.Sys().(*syscall.Stat_t); ok {
		info.UID, info.GID = int(owner.Uid), int(owner.Gid)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return info, fmt.Errorf("inspect data directory: %w", err)
	}
	for _, e := range entries {
		switch e.Name() {
		case "standby.signal", "recovery.signal":
			info.Standby, info.Recovery = true, info.Recovery || e.Name() == "recovery.signal"
		case "backup_label":
			info.HasBackupLabel = true
		case "postgresql.conf", "postgresql.base.conf":
			info.HasConfig = true
		}
		// Patroni also treats a directory with only these entries as empty.
		if e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".") {
			info.State = DataDirPartial
		}
	}
	if info.State == DataDirEmpty {
		return info, nil
	}
	if data, err := fsx.ReadFile(filepath.Join(dir, "PG_VERSION")); err == nil {
		info.Major, _ = strconv.Atoi(strings.TrimSpace(string(data))) // a damaged file must not block the command that replaces it
	}
	if control, ok := readControl(dir); ok && info.Major > 0 {
		info.State = DataDirValid
		info.SystemID = strconv.FormatUint(control.SystemID, 10)
		info.CleanShutdown = control.CleanShutdown
	}
	info.Unfinished = pendingOperation(dir)
	if info.Unfinished != "" {
		info.State, info.SystemID = DataDirPartial, ""
	}
	info.Lacks = findLackingPart(dir, info)
	tablespaces, err := os.ReadDir(filepath.Join(dir, "pg_tblspc"))
	info.HasTablespaces = err == nil && len(tablespaces) > 0
	info.PID, info.Running = runningPostmaster(dir)
	return info, nil
}

// runningPostmaster returns the PID in dir/postmaster.pid and whether that process is running in dir. A PID reused by another
// program does not count.
func runningPostmaster(dir string) (int, bool) {
	file, err := pgdata.ReadPIDFile(dir)
	if err != nil || file.PID < 0 {
		return 0, false
	}
	inDir, err := pgdata.HasCwd(file.PID, dir)
	if err != nil {
		// The process cannot be inspected, so assume that it is the postmaster.
		return file.PID, true
	}
	if !inDir {
		return 0, false
	}
	return file.PID, true
}

// EmptyDataDir deletes the data in dir, including tablespaces and an external WAL directory. The directories themselves remain:
// they may be mount points, and PostgreSQL's user may be unable to recreate them. No process may be using the data. It is
// idempotent.
func EmptyDataDir(dir string) error {
	roots, err := openDataRoots(dir)
	defer func() {
		for _, root := range roots {
			_ = root.Close()
		}
	}()
	if err != nil {
		return fmt.Errorf("empty data directory: %w", err)
	}
	return DeleteData(dir, func() error {
		for _, root := range slices.Backward(roots) { // delete the links to the other roots last
			entries, err := fs.ReadDir(root.FS(), ".")
			for _, e := range entries {
				err = errors.Join(err, root.RemoveAll(e.Name()))
			}
			if err != nil {
				return fmt.Errorf("empty data directory: %w", err)
			}
		}
		return nil
	})
}

// openDataRoots opens dir, followed by its external WAL and tablespace directories. The caller must close the roots, even after an error.
func openDataRoots(dir string) (roots []*os.Root, err error) {
	links, err := filepath.Glob(filepath.Join(dir, "pg_tblspc", "*"))
	if err != nil {
		return nil, err
	}
	var owner uint32
	for _, path := range append([]string{dir, filepath.Join(dir, "pg_wal")}, links...) {
		if st, err := os.Lstat(path); path != dir && (err != nil || st.Mode()&fs.ModeSymlink == 0) {
			continue // inside the data directory
		}
		root, err := fsx.OpenRoot(path)
		if path != dir && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return roots, err
		}
		roots = append(roots, root)
		info, err := root.Stat(".")
		if err != nil {
			return roots, err
		}
		switch st, ok := info.Sys().(*syscall.Stat_t); {
		case ok && path == dir:
			owner = st.Uid
		case !ok || st.Uid != owner: // PostgreSQL's user may have put any link there
			return roots, fmt.Errorf("%s points to a directory with a different owner than the data directory", path)
		}
	}
	return roots, nil
}

package patroni

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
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

// DataDirInfo is what can be told of a data directory from its files.
type DataDirInfo struct {
	State    DataDirState
	Major    int    // of PostgreSQL; 0 when there is no PG_VERSION
	SystemID string // as Patroni writes it; empty unless State is DataDirValid
	// CleanShutdown: PostgreSQL was stopped in order, and needs no recovery.
	CleanShutdown bool
	// Running: the process in postmaster.pid lives and works in this directory.
	Running bool
	PID     int // of that process
	// Standby: a signal file tells PostgreSQL to start as a standby or in recovery.
	Standby bool
	// Recovery: that file is recovery.signal, of a backup that was restored.
	Recovery bool
	// Backup: it is the copy of a running server, and has not been recovered yet.
	Backup bool
	// Config: postgresql.conf (or Patroni's copy of it) is in the directory.
	// Patroni needs it there; Debian's packages keep it in /etc/postgresql.
	Config bool
	// Tablespaces: some data lies outside the directory.
	Tablespaces bool
	UID, GID    int // owner of the directory
}

// controlFile is the start of global/pg_control, the same in every release.
type controlFile struct {
	systemID uint64
	version  uint32
	catalog  uint32
	state    uint32
}

// States in pg_control of a PostgreSQL that was stopped in order.
const (
	controlShutDown           = 1
	controlShutDownInRecovery = 2
)

// readControl reads global/pg_control; ok says that it is there and makes sense.
func readControl(dir string) (c controlFile, ok bool) {
	f, err := fsx.Open(filepath.Join(dir, "global", "pg_control"))
	if err != nil {
		return c, false
	}
	defer func() { _ = f.Close() }()
	var b [20]byte
	if _, err := io.ReadFull(f, b[:]); err != nil {
		return c, false
	}
	c = controlFile{
		systemID: binary.NativeEndian.Uint64(b[0:]),
		version:  binary.NativeEndian.Uint32(b[8:]),
		catalog:  binary.NativeEndian.Uint32(b[12:]),
		state:    binary.NativeEndian.Uint32(b[16:]),
	}
	// Versions run from 900 to 1800 and on; catalogs are dates, as 202209061.
	return c, validSystemID(strconv.FormatUint(c.systemID, 10)) && c.version >= 900 && c.version <= 9999 &&
		c.catalog >= 200000000 && c.catalog <= 299999999
}

// SystemID is the system identifier of the data in dir, as Patroni writes it; "" where
// there is none.
func SystemID(dir string) string {
	c, ok := readControl(dir)
	if !ok {
		return ""
	}
	return strconv.FormatUint(c.systemID, 10)
}

// InspectDataDir tells what dir is. An absent or empty one is DataDirEmpty, not
// an error. Nothing is changed.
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
			info.Backup = true
		case "postgresql.conf", "postgresql.base.conf":
			info.Config = true
		}
		// Patroni too takes a directory with nothing but these for empty.
		if e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".") {
			info.State = DataDirPartial
		}
	}
	if info.State == DataDirEmpty {
		return info, nil
	}
	if data, err := fsx.ReadFile(filepath.Join(dir, "PG_VERSION")); err == nil {
		if info.Major, err = strconv.Atoi(strings.TrimSpace(string(data))); err != nil {
			return info, fmt.Errorf("inspect data directory: read %s/PG_VERSION: %w", dir, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return info, fmt.Errorf("inspect data directory: %w", err)
	}
	if c, ok := readControl(dir); ok && info.Major > 0 {
		info.State = DataDirValid
		info.SystemID = strconv.FormatUint(c.systemID, 10)
		info.CleanShutdown = c.state == controlShutDown || c.state == controlShutDownInRecovery
	}
	spaces, err := os.ReadDir(filepath.Join(dir, "pg_tblspc"))
	info.Tablespaces = err == nil && len(spaces) > 0
	info.PID, info.Running = postmaster(dir)
	return info, nil
}

// postmaster returns the process named in dir/postmaster.pid, and whether it
// lives and is at work in dir. A pid that was given to another program since
// does not count.
func postmaster(dir string) (int, bool) {
	file, err := pgdata.ReadPIDFile(dir)
	if err != nil || file.PID < 0 {
		return 0, false
	}
	works, err := pgdata.HasCwd(file.PID, dir)
	if err != nil {
		// Not ours to look at: it may be the postmaster, so say so.
		return file.PID, true
	}
	if !works {
		return 0, false
	}
	return file.PID, true
}

// EmptyDataDir deletes the data in dir, with its table spaces and a WAL that lies elsewhere. The
// directories stay: a file system may be mounted there, and PostgreSQL's user may not be able to
// make them again. Nothing may run on the data. It can be repeated.
func EmptyDataDir(dir string) error {
	places, err := placesOf(dir)
	defer func() {
		for _, place := range places {
			_ = place.Close()
		}
	}()
	if err != nil {
		return fmt.Errorf("empty data directory: %w", err)
	}
	// Without this file no PostgreSQL starts from what is left, if the power is cut meanwhile.
	err = places[0].Remove(filepath.Join("global", "pg_control"))
	if err == nil {
		err = fsx.SyncDir(filepath.Join(dir, "global"))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("empty data directory: %w", err)
	}
	for _, place := range slices.Backward(places) { // the links to the others go last
		entries, err := fs.ReadDir(place.FS(), ".")
		for _, e := range entries {
			err = errors.Join(err, place.RemoveAll(e.Name()))
		}
		if err != nil {
			return fmt.Errorf("empty data directory: %w", err)
		}
	}
	return nil
}

// placesOf opens a data directory and, after it, those elsewhere that belong to it. They are to be
// closed, also after an error.
func placesOf(dir string) (places []*os.Root, err error) {
	links, err := filepath.Glob(filepath.Join(dir, "pg_tblspc", "*"))
	if err != nil {
		return nil, err
	}
	var owner uint32
	for _, path := range append([]string{dir, filepath.Join(dir, "pg_wal")}, links...) {
		if st, err := os.Lstat(path); path != dir && (err != nil || st.Mode()&fs.ModeSymlink == 0) {
			continue // it lies in the data directory
		}
		place, err := fsx.OpenRoot(path)
		if path != dir && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return places, err
		}
		places = append(places, place)
		info, err := place.Stat(".")
		if err != nil {
			return places, err
		}
		switch st, ok := info.Sys().(*syscall.Stat_t); {
		case ok && path == dir:
			owner = st.Uid
		case !ok || st.Uid != owner: // PostgreSQL's user may have put any link there
			return places, fmt.Errorf("%s leads to a directory that is not its owner's", path)
		}
	}
	return places, nil
}

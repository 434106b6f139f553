package databases

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/patroni"
)

// asPostgres begins a command that must not have root's rights.
const asPostgres = "runuser -u " + patroni.OSUser + " -- "

// systemDirs hold what root runs or obeys, such as the drop-ins of units.
var systemDirs = []string{"/etc", "/usr", "/lib", "/lib64", "/bin", "/sbin", "/boot", "/root", "/run", "/var/spool", "/var/lib/dpkg"}

// createCommand returns the command that creates a directory for postgres, or "". That user can forge the path in the log, so root
// creates nothing among the system's files, nor where a link could redirect it.
func createCommand(path string) string {
	existing, missing := path, ""
	for {
		if resolved, err := filepath.EvalSymlinks(existing); err == nil {
			existing = resolved
			break
		}
		if _, err := os.Lstat(existing); err == nil { // a broken link
			return ""
		}
		existing, missing = filepath.Dir(existing), filepath.Join(filepath.Base(existing), missing)
	}
	path = filepath.Join(existing, missing)
	if !isOnlyRoots(existing) {
		return asPostgres + "mkdir -p -m 700 " + remedy.Quote(path)
	}
	if slices.ContainsFunc(systemDirs, func(dir string) bool { return fsx.IsWithin(dir, path) }) {
		return ""
	}
	const create = "test ! -e %[1]s && install -d -m 700 -o postgres -g postgres %[1]s" // install would give away an existing one
	return fmt.Sprintf(create, remedy.Quote(path))
}

// scratchDirs of the data directory hold nothing that survives a restart. oftenEmptyDirs may hold data.
var (
	scratchDirs    = []string{"pg_dynshmem", "pg_notify", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp"}
	oftenEmptyDirs = []string{"pg_commit_ts", "pg_logical/mappings", "pg_logical/snapshots", "pg_replslot", "pg_tblspc", "pg_twophase"}
)

// emptyDirsCommand returns the command that undoes the work of a tool that drops empty directories, or "". If any scratch directory is
// still there and empty, something else has happened, and a missing directory may have held data.
func emptyDirsCommand(dataDir string) string {
	var missing []string
	for _, dir := range slices.Concat(scratchDirs, oftenEmptyDirs) {
		entries, err := os.ReadDir(filepath.Join(dataDir, dir))
		if errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, dir)
		} else if len(entries) == 0 && slices.Contains(scratchDirs, dir) {
			return ""
		}
	}
	if _, err := os.Stat(filepath.Join(dataDir, "global/pg_control")); err != nil || !slices.Contains(missing, "pg_notify") {
		return ""
	}
	return asPostgres + "env -C " + remedy.Quote(dataDir) + " mkdir -p -m 700 " + strings.Join(missing, " ")
}

// isOnlyRoots reports whether root owns dir and its parents, and none of them is world-writable.
func isOnlyRoots(dir string) bool {
	var st syscall.Stat_t
	if syscall.Lstat(dir, &st) != nil || st.Uid != 0 || st.Mode&0o002 != 0 {
		return false
	}
	return dir == "/" || isOnlyRoots(filepath.Dir(dir))
}

package programs

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/diskcheck"
	"pgha/internal/base/fsx"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// An empty mount point looks like deleted data, and a copy would fill the disk below it. So the node remembers the mount points of its
// database. assets/launcher/pgha_refill.py reads the same file, for a disk that is unmounted while Patroni runs.

// DataMountsJob remembers the mount points of the database, and prepares a new disk for a copy.
func (m *Manager) DataMountsJob() schedule.Job {
	run := func(context.Context) error {
		switch m.inspectDataDir().State {
		case api.DataDirPresent:
			return m.saveMounts()
		case api.DataDirMissing:
			return m.makeDatabaseParent()
		}
		return nil
	}
	serverState := func() any { return m.deps.Watcher.Latest().Kind }
	return schedule.Job{Name: "remember the data disks", On: serverState, Every: 10 * time.Second, Run: run}
}

// linkedDirs returns the paths in a data directory that may lead to other disks.
func linkedDirs(dataDir string) []string {
	dirs := []string{filepath.Join(dataDir, "pg_wal")}
	links, _ := os.ReadDir(filepath.Join(dataDir, "pg_tblspc")) // missing without data
	for _, link := range links {
		dirs = append(dirs, filepath.Join(dataDir, "pg_tblspc", link.Name()))
	}
	return dirs
}

func (m *Manager) saveMounts() error {
	dataDir := m.n.Config.Postgres.DataDir
	var lines []string
	for _, dir := range append(linkedDirs(dataDir), dataDir) {
		// Without the disk of its own files, the daemon does not start at all.
		if point := diskcheck.MountPoint(dir); !diskcheck.IsBelow(m.n.Paths.Lib, point) {
			lines = append(lines, point+"\n")
		}
	}
	if m.unmountedDisk() != "" {
		return nil // it was unmounted just now
	}
	slices.Sort(lines)
	text := strings.Join(slices.Compact(lines), "")
	return fsx.WriteIfChanged(m.n.Paths.DataMounts(), []byte(text), 0o644, fsx.KeepOwner, fsx.KeepOwner)
}

// unmountedDisk returns a remembered mount point that the database needs and that is not mounted, or "".
func (m *Manager) unmountedDisk() string {
	text, _ := os.ReadFile(m.n.Paths.DataMounts()) // the operator deletes the file to give up a disk
	for line := range strings.Lines(string(text)) {
		point := strings.TrimSuffix(line, "\n")
		if filepath.IsAbs(point) && !diskcheck.IsMounted(point) && !isCompleteWithout(m.n.Config.Postgres.DataDir, point) {
			return point
		}
	}
	return ""
}

// isCompleteWithout reports whether the operator has moved the data off a disk.
func isCompleteWithout(dataDir, point string) bool {
	wasOnDisk := func(dir string) bool { return diskcheck.IsBelow(dir, point) && isAbsentOrEmpty(dir) }
	return patroni.SystemID(dataDir) != "" && !slices.ContainsFunc(linkedDirs(dataDir), wasOnDisk)
}

func isAbsentOrEmpty(dir string) bool {
	f, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0) // fsx would refuse a link to a bare mount point, which is root's
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer func() { _ = f.Close() }()
	_, err = f.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

// CheckMounted returns an error while a disk of the database is not mounted. Nothing may then write to the data directory or beside it.
func (m *Manager) CheckMounted() error {
	point := m.unmountedDisk()
	if point == "" {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "%s on %s held the database and is not mounted: mount that disk or a new one; "+
		"to go on without it, run rm %s there", point, m.n.Config.Name, m.n.Paths.DataMounts())
}

// makeDatabaseParent creates the directory in which PostgreSQL's user creates the data directory.
func (m *Manager) makeDatabaseParent() error {
	if m.unmountedDisk() != "" {
		return nil
	}
	if err := fsx.MakeDir(filepath.Join(m.n.Paths.Lib, "postgres"), 0o711, 0, 0); err != nil {
		return err
	}
	if m.n.State.Adopted != "" {
		return nil
	}
	owner := m.deps.Owners.Postgres
	return fsx.MakeDir(filepath.Dir(m.n.Config.Postgres.DataDir), 0o750, int(owner.UID), int(owner.GID))
}

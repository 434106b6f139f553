package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// Tablespaces and pg_wal may be symlinks out of the data directory. A restored copy gets its own subdirectory inside each link
// target. The former data's files and links stay unchanged, so the two data directories can be swapped instantly, in both
// directions.

const (
	// subdirPrefix marks such a subdirectory, and pendingPrefix an incomplete subdirectory.
	subdirPrefix  = "pgha."
	pendingPrefix = subdirPrefix + "making-"
	// hiddenPrefix marks names that PostgreSQL's tools and pgBackRest do not copy.
	hiddenPrefix = "pgsql_tmp."
	// maxLinkTargetLen is the longest tablespace path that a copy of the database supports.
	maxLinkTargetLen = 99

	walDir = "pg_wal"
)

// linkedDir is a tablespace or WAL directory outside the data directory.
type linkedDir struct {
	link string // relative to the data directory
	path string // the link target
}

// listLinkedDirs returns the linked directories of data, or none if data does not exist.
func listLinkedDirs(data string) (dirs []linkedDir, err error) {
	links, err := listDir(filepath.Join(data, tablespaceLinkDir), "*")
	if err != nil {
		return nil, fmt.Errorf("list tablespaces: %w", err)
	}
	for _, link := range append(links, filepath.Join(data, walDir)) {
		path, err := os.Readlink(link)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.EINVAL):
			continue // not a symlink
		case err != nil:
			return nil, fmt.Errorf("list tablespace and WAL directories: %w", err)
		case !filepath.IsAbs(path):
			path = filepath.Join(filepath.Dir(link), path)
		}
		dirs = append(dirs, linkedDir{strings.TrimPrefix(link, data+"/"), filepath.Clean(path)})
	}
	return dirs, nil
}

func (d linkedDir) isTablespace() bool { return strings.HasPrefix(d.link, tablespaceLinkDir) }

// baseDir returns the directory that holds all versions of a linked directory.
func (d linkedDir) baseDir() string {
	if strings.HasPrefix(strings.TrimPrefix(filepath.Base(d.path), hiddenPrefix), subdirPrefix) {
		return filepath.Dir(d.path)
	}
	return d.path
}

// pendingPath returns the directory to restore into, which is later renamed to finalPath.
func (d linkedDir) pendingPath() string {
	return filepath.Join(d.baseDir(), pendingPrefix+filepath.Base(d.link))
}

func (d linkedDir) finalPath(id string) string {
	stamp, _, _ := strings.Cut(id, ".")
	return filepath.Join(d.baseDir(), subdirPrefix+stamp+"-"+filepath.Base(d.link))
}

// linkedDirs returns the backup's linked directories, at their current locations if data has them. It fails if a tablespace's
// base directory is missing.
func (c candidate) linkedDirs(ctx context.Context, e Engine, data string) ([]linkedDir, error) {
	dirs, err := listLinkedDirs(data)
	if err != nil {
		return nil, err
	}
	tablespaces, err := e.Tablespaces(ctx, c.Repo, c.Label)
	if err != nil {
		return nil, err
	}
	var out []linkedDir
	for _, p := range dirs {
		if p.link == walDir && !isMissing(p.baseDir()) { // without its directory, the WAL goes into the data directory
			out = append(out, p)
		}
	}
	for _, s := range tablespaces {
		p := linkedDir{filepath.Join(tablespaceLinkDir, s.OID), s.Location}
		if i := slices.IndexFunc(dirs, func(existing linkedDir) bool { return existing.link == p.link }); i >= 0 {
			p = dirs[i]
		}
		if st, err := os.Stat(p.baseDir()); err != nil || !st.IsDir() {
			return nil, cluster.Errorf(cluster.CodeConflict,
				"the tablespace in %s has no directory: create it with install -d -o postgres -g postgres -m 700 %s, and repeat", p.baseDir(), p.baseDir())
		}
		out = append(out, p)
	}
	return out, nil
}

// decidePathLengths refuses a restore whose tablespace paths would be too long to copy to a replica.
func decidePathLengths(dirs []linkedDir) error {
	for _, p := range dirs {
		if p.isTablespace() && len(p.finalPath(idFormat)) > maxLinkTargetLen {
			return cluster.Errorf(cluster.CodeConflict, "the tablespace path %s is too long to restore into a subdirectory: "+
				"repeat with --discard, which overwrites the current data",
				p.baseDir())
		}
	}
	return nil
}

// remap makes pgBackRest restore the linked directory into dir.
func (d linkedDir) remap(opts *pgbackrest.RestoreOptions, dir string) {
	if d.link == walDir {
		opts.WALDir = dir
		return
	}
	if opts.TablespaceMap == nil {
		opts.TablespaceMap = map[string]string{}
	}
	opts.TablespaceMap[filepath.Base(d.link)] = dir
}

// finalizeLinkedDirs gives the restored data's linked directories their final names before the swap. It is idempotent.
func finalizeLinkedDirs(restored, id string) error {
	return moveLinkedDirs(restored, func(p linkedDir) string {
		if strings.HasPrefix(filepath.Base(p.path), pendingPrefix) {
			return p.finalPath(id)
		}
		return p.path
	})
}

// hideLinkedDirs hides the linked directories of data that are nested in the directories of next, the earlier data that replaces
// it. Otherwise they would be copied to every replica.
func hideLinkedDirs(data, next string) error {
	earlier, err := listLinkedDirs(next)
	if err != nil {
		return err
	}
	return moveLinkedDirs(data, func(p linkedDir) string {
		dir, name := filepath.Split(p.path)
		if !slices.ContainsFunc(earlier, func(e linkedDir) bool { return e.path == filepath.Clean(dir) }) {
			return p.path
		}
		return filepath.Join(dir, hiddenPrefix+strings.TrimPrefix(name, hiddenPrefix))
	})
}

// moveLinkedDirs renames the linked directories and updates their symlinks.
func moveLinkedDirs(data string, to func(linkedDir) string) error {
	dirs, err := listLinkedDirs(data)
	if err != nil || len(dirs) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(data)
	if err != nil {
		return err
	}
	for _, p := range dirs {
		path := to(p)
		if path == p.path {
			continue
		}
		if _, err := os.Lstat(p.path); err == nil { // else an interrupted attempt moved it
			if err := moveDirWith(owner.Rename, p.path, path); err != nil {
				return err
			}
		}
		link, next := filepath.Join(data, p.link), data+".link"
		if err := fsx.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("link a tablespace or WAL directory: %w", err)
		}
		if err := errors.Join(owner.Symlink(path, next), fsx.Rename(next, link), fsx.SyncDir(filepath.Dir(link))); err != nil {
			return fmt.Errorf("link a tablespace or WAL directory: %w", err)
		}
	}
	return nil
}

// walEntryRE matches PostgreSQL's entries in pg_wal.
var walEntryRE = regexp.MustCompile(`^([0-9A-F]{24}.*|[0-9A-F]{8}\.history|archive_status|summaries|xlogtemp\.\d+)$`)

// deleteLinkedDirs deletes the tablespaces and WAL of former data. It deletes only PostgreSQL's entries, because the directories
// may also hold other versions and the operator's files.
func deleteLinkedDirs(former, live string) error {
	dirs, err := listLinkedDirs(former)
	if err != nil || len(dirs) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(former)
	if err != nil {
		return err
	}
	used, err := listLinkedDirs(live)
	if err != nil {
		return err
	}
	for _, p := range dirs {
		switch {
		case slices.ContainsFunc(used, func(u linkedDir) bool { return u.path == p.path }):
			continue // the node was recloned since
		case p.baseDir() != p.path:
			if err := owner.RemoveAll(p.path); err != nil {
				return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
			}
			continue
		}
		entries, err := os.ReadDir(p.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
		}
		for _, e := range entries {
			if p.isTablespace() && !strings.HasPrefix(e.Name(), "PG_") || !p.isTablespace() && !walEntryRE.MatchString(e.Name()) {
				continue
			}
			if err := owner.RemoveAll(filepath.Join(p.path, e.Name())); err != nil {
				return fmt.Errorf("remove a tablespace or WAL directory: %w", err)
			}
		}
	}
	return nil
}

// isIntact reports whether former data still exists with all its linked directories.
func isIntact(data string) (bool, error) {
	info, err := patroni.InspectDataDir(data)
	if err != nil || info.State != patroni.DataDirValid || info.Lacks != "" {
		return false, err
	}
	dirs, err := listLinkedDirs(data)
	for _, p := range dirs {
		entries := "*"
		if p.isTablespace() {
			entries = "PG_*"
		}
		if existing, err := listDir(p.path, entries); err != nil || len(existing) == 0 {
			return false, err
		}
	}
	return err == nil, err
}

// linkedDirs returns the linked directories of the first backup whose manifest is readable.
func (p recoveryPlan) linkedDirs(ctx context.Context, data string) (dirs []linkedDir, err error) {
	for _, c := range p.candidates {
		if dirs, err = c.linkedDirs(ctx, p.engine, data); !errors.As(err, new(*pgbackrest.Error)) {
			break
		}
	}
	return dirs, err
}

// planReplacement plans a recovery and checks that the copy fits next to the live data.
func (m *Manager) planReplacement(ctx context.Context, t Target) (recoveryPlan, error) {
	plan, err := m.planRecovery(ctx, t)
	if err != nil {
		return plan, err
	}
	data := filepath.Clean(m.n.Config.Postgres.DataDir)
	dirs, err := plan.linkedDirs(ctx, data)
	if err == nil {
		err = decidePathLengths(dirs)
	}
	if err != nil {
		return plan, err
	}
	switch {
	case m.hasDatabase():
	case slices.ContainsFunc(dirs, linkedDir.isTablespace):
		return plan, nil // each disk's share of the backup is unknown
	case isEmptyData(data): // the only copy may use the room that a second one must leave
		return plan, m.admitScratch(plan.first().Size, diskuse.Low)
	}
	space, err := spaceByDisk(data, plan.first().Size)
	if err != nil {
		return plan, err
	}
	space[filepath.Dir(data)].Free += m.checkCopyBytes()
	return plan, decideSpaceByDisk(space)
}

// diskSpace holds the needed and free bytes of a disk.
type diskSpace struct {
	diskuse.Space
	need int64
}

// spaceByDisk estimates the space that a second copy needs on each disk, from the current tablespace layout.
func spaceByDisk(data string, size int64) (map[string]*diskSpace, error) {
	parent := filepath.Dir(data)
	space, disks := map[string]*diskSpace{}, map[uint64]*diskSpace{}
	diskOf := func(dir string) (*diskSpace, error) {
		var st unix.Stat_t
		if err := unix.Stat(dir, &st); err != nil {
			return nil, fmt.Errorf("check free space in %s: %w", dir, err)
		}
		if disks[st.Dev] == nil {
			free, total, err := host.DiskFree(dir)
			if err != nil {
				return nil, err
			}
			disks[st.Dev] = &diskSpace{Space: diskuse.Space{Free: free, Total: total}}
			space[dir] = disks[st.Dev]
		}
		return disks[st.Dev], nil
	}
	dataDisk, err := diskOf(parent)
	if err != nil {
		return nil, err
	}
	dataDisk.need = size
	dirs, err := listLinkedDirs(data)
	if err != nil {
		return nil, err
	}
	for _, p := range dirs {
		if p.link == walDir || isMissing(p.path) {
			continue
		}
		disk, err := diskOf(p.path)
		if err != nil {
			return nil, err
		}
		size, err := pgtool.DirSize(p.path, subdirPrefix, hiddenPrefix)
		if err != nil {
			return nil, err
		}
		dataDisk.need -= size
		disk.need += size
	}
	return space, nil
}

// decideSpaceByDisk refuses a second copy if any disk lacks the space.
func decideSpaceByDisk(space map[string]*diskSpace) error {
	for dir, r := range space {
		if err := node.AdmitCopy(r.Space, uint64(max(r.need, 0)), diskuse.Roomy); err != nil {
			return cluster.Errorf(cluster.CodeConflict, "%s (%s); or repeat with --discard, which overwrites the current data", err, dir)
		}
	}
	return nil
}

package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/pg/pgbackrest"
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

const tablespaceLinkDir = "pg_tblspc"

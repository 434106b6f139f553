package datadirs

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
	// SubdirPrefix marks such a subdirectory, and pendingPrefix an incomplete subdirectory.
	SubdirPrefix  = "pgha."
	pendingPrefix = SubdirPrefix + "making-"
	// HiddenPrefix marks names that PostgreSQL's tools and pgBackRest do not copy.
	HiddenPrefix = "pgsql_tmp."
	// MaxLinkTargetLen is the longest tablespace path that a copy of the database supports.
	MaxLinkTargetLen = 99

	// WALDir holds a data directory's WAL. It may be a link.
	WALDir = "pg_wal"
)

// Linked is a tablespace or WAL directory outside the data directory.
type Linked struct {
	Link string // relative to the data directory
	Path string // the link target
}

// ListLinked returns the linked directories of data, or none if data does not exist.
func ListLinked(data string) (dirs []Linked, err error) {
	links, err := List(filepath.Join(data, TablespaceLinkDir), "*")
	if err != nil {
		return nil, fmt.Errorf("list tablespaces: %w", err)
	}
	for _, link := range append(links, filepath.Join(data, WALDir)) {
		path, err := os.Readlink(link)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.EINVAL):
			continue // not a symlink
		case err != nil:
			return nil, fmt.Errorf("list tablespace and WAL directories: %w", err)
		case !filepath.IsAbs(path):
			path = filepath.Join(filepath.Dir(link), path)
		}
		dirs = append(dirs, Linked{strings.TrimPrefix(link, data+"/"), filepath.Clean(path)})
	}
	return dirs, nil
}

// IsTablespace tells a tablespace from the WAL directory.
func (l Linked) IsTablespace() bool { return strings.HasPrefix(l.Link, TablespaceLinkDir) }

// BaseDir returns the directory that holds all versions of a linked directory.
func (l Linked) BaseDir() string {
	if strings.HasPrefix(strings.TrimPrefix(filepath.Base(l.Path), HiddenPrefix), SubdirPrefix) {
		return filepath.Dir(l.Path)
	}
	return l.Path
}

// PendingPath returns the directory to restore into, which is later renamed to FinalPath.
func (l Linked) PendingPath() string {
	return filepath.Join(l.BaseDir(), pendingPrefix+filepath.Base(l.Link))
}

// FinalPath returns the directory that the data has after the restore with this ID.
func (l Linked) FinalPath(id string) string {
	stamp, _, _ := strings.Cut(id, ".")
	return filepath.Join(l.BaseDir(), SubdirPrefix+stamp+"-"+filepath.Base(l.Link))
}

// Remap makes pgBackRest restore the linked directory into dir.
func (l Linked) Remap(opts *pgbackrest.RestoreOptions, dir string) {
	if l.Link == WALDir {
		opts.WALDir = dir
		return
	}
	if opts.TablespaceMap == nil {
		opts.TablespaceMap = map[string]string{}
	}
	opts.TablespaceMap[filepath.Base(l.Link)] = dir
}

// TablespaceLinkDir holds a data directory's links to its tablespaces.
const TablespaceLinkDir = "pg_tblspc"

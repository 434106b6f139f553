package datacheck

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
)

const (
	pagesPerSegment  = 1 << 30 / pageSize
	globalTablespace = 1664
)

// relationFile is the parsed path of one segment of a relation's fork. Temporary relations have other names.
// The files of [isLoginFile] count as relations with the filenode 0.
type relationFile struct {
	path string // relative to the data directory
	// relationPath is the first segment of the main fork, which pg_relation_filepath returns.
	relationPath string
	// tablespace is 0 below base, and database is 0 for a shared catalog.
	tablespace, database, filenode, segment uint32
	isMainFork                              bool
}

var relationFilePattern = regexp.MustCompile(
	`^((?:global|(?:base|pg_tblspc/(\d+)/PG_\d+_\d+)/(\d+))/(?:(\d+)|PG_VERSION$|pg_filenode\.map$))(_fsm|_vm|_init)?(?:\.([1-9]\d{0,4}))?$`)

// isLoginFile reports whether a file is one of the two small ones without which a database accepts no session.
func isLoginFile(name string) bool {
	return path.Base(name) == "PG_VERSION" || isFilenodeMap(name)
}

func parseRelationFile(name string) (relationFile, bool) {
	parts := relationFilePattern.FindStringSubmatch(name)
	if parts == nil {
		return relationFile{}, false
	}
	fits := true
	number := func(digits string) uint32 {
		n, err := strconv.ParseUint("0"+digits, 10, 32)
		fits = fits && err == nil
		return uint32(n)
	}
	f := relationFile{
		path: name, relationPath: parts[1], isMainFork: parts[5] == "",
		tablespace: number(parts[2]), database: number(parts[3]), filenode: number(parts[4]), segment: number(parts[6]),
	}
	if f.database == 0 {
		f.tablespace = globalTablespace
	}
	return f, fits
}

// walkRelationFiles visits the files of all relations, in the order of their paths.
// tablespaceDir is this server's directory within each tablespace.
func walkRelationFiles(dataDir, tablespaceDir string, visit func(relationFile) error) error {
	return forEachDatabaseDir(dataDir, tablespaceDir, func(dir string) error {
		return forEachEntry(dataDir, dir, func(name string) error {
			if f, ok := parseRelationFile(name); ok {
				return visit(f)
			}
			return nil
		})
	})
}

// forEachDatabaseDir visits the directories that hold the files of relations, including that of the shared catalogs.
func forEachDatabaseDir(dataDir, tablespaceDir string, visit func(dir string) error) error {
	if err := forEachOID(dataDir, "base", visit); err != nil {
		return err
	}
	if err := visit("global"); err != nil {
		return err
	}
	return forEachOID(dataDir, "pg_tblspc", func(link string) error {
		return forEachOID(dataDir, path.Join(link, tablespaceDir), visit)
	})
}

// forEachOID visits the entries of a directory whose names are numbers.
func forEachOID(dataDir, dir string, visit func(name string) error) error {
	return forEachEntry(dataDir, dir, func(name string) error {
		if strings.Trim(path.Base(name), "0123456789") != "" {
			return nil
		}
		return visit(name)
	})
}

// forEachEntry visits the entries of a directory in the order of their names.
// A directory that is missing counts as empty: the comparison shows whether it was dropped or lost.
func forEachEntry(dataDir, dir string, visit func(name string) error) error {
	d, err := fsx.OpenDir(filepath.Join(dataDir, dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list %s: %w", dir, err)
	}
	defer func() { _ = d.Close() }()
	names, err := d.Readdirnames(0)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list %s: %w", dir, err)
	}
	slices.Sort(names)
	for _, name := range names {
		if err := visit(path.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

package pgdata

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/internal/base/fsx"
)

// Reader is the operating system user that runs PostgreSQL.
type Reader struct {
	UID    uint32
	Groups []uint32
}

// canRead checks the mode bits. pg_basebackup and pg_rewind skip special files.
func (r Reader) canRead(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	isSpecial := !info.IsDir() && !info.Mode().IsRegular()
	if !ok || isSpecial {
		return true
	}
	need := fs.FileMode(0o4)
	if info.IsDir() {
		need = 0o5
	}
	if stat.Uid == r.UID {
		need <<= 6
	} else if slices.Contains(r.Groups, stat.Gid) {
		need <<= 3
	}
	return info.Mode()&need == need
}

// Unreadable lists the paths in a data directory that the user cannot read; with deep, also in subdirectories and tablespaces.
func (r Reader) Unreadable(dir string, deep bool) []string {
	found := r.walk(dir, deep)
	if deep {
		tablespaces, _ := fs.Glob(os.DirFS(dir), "pg_tblspc/*/PG_*") // the pattern is valid
		for _, tablespace := range tablespaces {
			found = append(found, r.walk(filepath.Join(dir, tablespace), true)...)
		}
	}
	return found
}

// UnreadableError describes the result of [Reader.Unreadable], with the remedy. It is nil without paths.
func UnreadableError(paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	names := fmt.Sprintf("%q", paths[0])
	if len(paths) > 1 {
		names += fmt.Sprintf(" and %d more", len(paths)-1)
	}
	return fmt.Errorf("the user postgres cannot read %s, so no node can be rewound or copied from this one: "+
		"run chown postgres and chmod u+rwX on each; move a file away only if you have put it there", names)
}

// walk ignores errors: files come and go while PostgreSQL runs.
func (r Reader) walk(dir string, deep bool) (found []string) {
	root, err := fsx.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer func() { _ = root.Close() }()
	entries, _ := fs.ReadDir(root.FS(), ".")
	for _, e := range entries {
		info, err := e.Info()
		switch path := filepath.Join(dir, e.Name()); {
		case err != nil, strings.HasPrefix(e.Name(), "pgsql_tmp"): // never copied
		case !r.canRead(info):
			found = append(found, path)
		case deep && info.IsDir():
			found = append(found, r.walk(path, true)...)
		}
	}
	return found
}

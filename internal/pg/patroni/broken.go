package patroni

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// PartWAL is the value of [DataDirInfo.Lacks] for data that is complete, except that it has no WAL file.
const PartWAL = "pg_wal"

// findLackingPart returns the first part of a database that dir has lost and that cannot be recreated, or "". PostgreSQL reports the
// loss of any other part when it starts. Without one of these it may start all the same, and its recovery then overwrites what is left.
func findLackingPart(dir string, info DataDirInfo) string {
	lacks := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	// A recovery recreates the directories of the databases, but not this file.
	isDatabase := func(name string) bool { return !lacks(filepath.Join("base", name, "PG_VERSION")) }
	isSegment := func(name string) bool {
		if !wal.IsSegmentName(name) {
			return false
		}
		file, err := os.Stat(filepath.Join(dir, PartWAL, name))
		return err != nil || file.Size() > 0 // a file that cannot be examined may still have WAL
	}
	switch {
	case info.Unfinished != "", lacks("base") && lacks("global") && lacks(PartWAL): // not a database
		return ""
	case info.Major == 0:
		return "PG_VERSION"
	case info.State != DataDirValid:
		return "global/pg_control"
	case hasNoEntry(filepath.Join(dir, "base"), isDatabase):
		return "base"
	case hasNoEntry(filepath.Join(dir, "pg_xact"), func(string) bool { return true }):
		return "pg_xact"
	}
	for _, name := range []string{"global/pg_filenode.map", "pg_multixact/offsets", "pg_multixact/members"} {
		if lacks(name) {
			return name
		}
	}
	if hasNoEntry(filepath.Join(dir, PartWAL), isSegment) {
		return PartWAL
	}
	return ""
}

// hasNoEntry reports whether a directory is known to be absent or to have no matching entry. It stops at the first match.
func hasNoEntry(dir string, matches func(name string) bool) bool {
	f, err := fsx.OpenDir(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	}
	defer func() { _ = f.Close() }()
	for {
		names, err := f.Readdirnames(16)
		if slices.ContainsFunc(names, matches) {
			return false
		}
		if err != nil {
			return errors.Is(err, io.EOF)
		}
	}
}

// StartDoesHarm reports whether Patroni would recover or rewind data that cannot serve. A standby fetches its WAL again, and Patroni
// itself leaves data without a valid control file alone.
func (info DataDirInfo) StartDoesHarm() bool {
	fetchesMissingWAL := info.Lacks == PartWAL && info.Standby
	cannotServe := info.Lacks != "" && !fetchesMissingWAL
	return cannotServe && info.State == DataDirValid && !info.Running
}

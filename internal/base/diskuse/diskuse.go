// Package diskuse measures how full a database's file system is, and how much of that is only temporary files.
// Its thresholds order the responses of all components to a full disk.
package diskuse

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"

	"pgha/internal/base/host"
)

const (
	// WarnPercent is the usage below which nothing responds.
	WarnPercent = 80
	// LowPercent is the usage from which a disk is low, unless it has AmpleBytes free.
	LowPercent = 85
	// AmpleBytes is enough free space for the database on a disk of any size.
	AmpleBytes = 10 << 30
	// FullPercent is the usage at which a disk of medium size is about to fill; see [Space.Reserve].
	FullPercent = 92

	minReserve = 96 << 20
	maxReserve = 4 << 30
)

// Space is the size of a file system and its free part, in bytes. The zero value means unknown, and counts as roomy.
type Space struct {
	Free, Total uint64
}

// Level classifies free space. Higher is worse.
type Level int

const (
	// Roomy needs no response.
	Roomy Level = iota
	// Low means that backups must leave the remaining space to the database.
	Low
	// AboutToFill means that less than the reserve is free.
	AboutToFill
)

// Measure returns the space of the file system that holds path, or the zero value if it cannot be read.
func Measure(path string) Space {
	free, total, err := host.DiskFree(path)
	if err != nil {
		return Space{}
	}
	return Space{Free: free, Total: total}
}

// Exceeds reports whether at least this share of the file system is used.
func (s Space) Exceeds(percent uint64) bool {
	return s.Total > 0 && s.Total-min(s.Free, s.Total) >= s.Total/100*percent
}

// NeedsWarning reports whether the disk is filling. With ample free space, only its trend can say so.
func (s Space) NeedsWarning(fillsSoon bool) bool {
	return s.Exceeds(WarnPercent) && (s.Free < AmpleBytes || fillsSoon)
}

// Reserve is the free space below which the disk is about to fill. It exceeds the space at which the primary switches over.
func (s Space) Reserve() uint64 {
	return min(max(s.Total/100*(100-FullPercent), minReserve), maxReserve)
}

// Level classifies s.
func (s Space) Level() Level {
	switch {
	case s.Free >= AmpleBytes || !s.Exceeds(LowPercent):
		return Roomy
	case s.Free >= s.Reserve():
		return Low
	}
	return AboutToFill
}

// Margin returns the free space that keeps the disk from a worse level than limit, which is [Roomy] or [Low].
func (s Space) Margin(limit Level) uint64 {
	roomy := min(s.Total-s.Total/100*LowPercent+1, AmpleBytes)
	if limit == Roomy {
		return roomy
	}
	return min(s.Reserve(), roomy)
}

// MeasureLasting is like [Measure], but on a disk above [WarnPercent] it counts the temporary files of a data directory as free.
func MeasureLasting(path, dataDir string) Space {
	before := Measure(path)
	if !before.Exceeds(WarnPercent) {
		return before
	}
	temporary := ListTemporary(dataDir, path).Total()
	// Files that vanished before they were listed show only in a second measurement.
	return Space{Free: max(before.Free, Measure(path).Free) + temporary, Total: before.Total}
}

// Temporary holds the size of PostgreSQL's temporary files, by the ID of the process that created them.
type Temporary map[int]uint64

// Total returns the size of all files.
func (t Temporary) Total() (bytes uint64) {
	for _, size := range t {
		bytes += size
	}
	return bytes
}

// temporaryRE matches the path of a temporary file. Those of a parallel query are in a directory with such a name.
var temporaryRE = regexp.MustCompile(`/pgsql_tmp/pgsql_tmp(\d+)\.`)

// ListTemporary returns the temporary files of a data directory and its tablespaces that are on the same file system as path.
func ListTemporary(dataDir, path string) Temporary {
	dirs, _ := filepath.Glob(filepath.Join(dataDir, "pg_tblspc/*/PG_*/pgsql_tmp")) // fails only for a name that is no valid pattern
	out := Temporary{}
	for _, dir := range append(dirs, filepath.Join(dataDir, "base/pgsql_tmp")) {
		if !SameDisk(dir, path) {
			continue
		}
		_ = VisitFiles(dir, func(file string, size uint64) { // an unreadable file cannot be freed either
			if match := temporaryRE.FindStringSubmatch(file); match != nil {
				pid, _ := strconv.Atoi(match[1]) // a number out of range belongs to no process
				out[pid] += size
			}
		})
	}
	return out
}

// VisitFiles calls visit for each regular file below dir. It omits what is deleted meanwhile, and follows a symbolic link only if dir
// itself is one. It continues past what is unreadable, and returns the first such error.
func VisitFiles(dir string, visit func(path string, size uint64)) (first error) {
	_ = filepath.WalkDir(dir+"/", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				visit(path, uint64(info.Size()))
			}
		}
		if !errors.Is(err, fs.ErrNotExist) {
			first = cmp.Or(first, err)
		}
		return nil
	})
	return first
}

// SameDisk reports whether two paths exist on the same file system.
func SameDisk(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}

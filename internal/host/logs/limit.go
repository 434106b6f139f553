package logs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/age"
	"pgha/internal/base/fsx"
)

const (
	// filesPerLimit sets the size at which a file is rotated, so that one deletion loses only part of the history.
	filesPerLimit = 10
	// rotatedRetention matches the weekday files, which PostgreSQL overwrites itself.
	rotatedRetention = 7 * 24 * time.Hour
)

var (
	weekdayLog = regexp.MustCompile(`^postgresql-[A-Z][a-z]{2}\.log$`)
	rotatedLog = regexp.MustCompile(`^postgresql-[A-Z][a-z]{2}-\d{8}T\d{6}\.\d{3}\.log$`)
)

// DefaultPostgresLimit returns the size limit of PostgreSQL's logs on a disk of this many bytes.
func DefaultPostgresLimit(disk uint64) uint64 { return min(max(disk/20, 64<<20), 10<<30) }

// LimitPostgres rotates a large current log file, and deletes the oldest files that exceed limit bytes in total.
// reopen must make PostgreSQL open its log file again. It returns the files that were deleted for their size.
func (f Files) LimitPostgres(limit uint64, now time.Time, reopen func() error) (deleted []string, err error) {
	dir, err := fsx.OpenRoot(f.Postgres)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()
	files, total, err := serverLogs(dir.FS(), now)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	// Deleting the open file would free no space.
	older, current := files[:len(files)-1], files[len(files)-1]
	for _, file := range older {
		tooLarge := total > limit
		if !tooLarge && (!rotatedLog.MatchString(file.Name()) || now.Sub(file.ModTime()) < rotatedRetention) {
			continue
		}
		if err := dir.Remove(file.Name()); err != nil {
			return deleted, fmt.Errorf("delete old log: %w", err)
		}
		if total -= uint64(file.Size()); tooLarge {
			deleted = append(deleted, file.Name())
		}
	}
	switch {
	case rotatedLog.MatchString(current.Name()): // PostgreSQL has not reopened its log yet
	case uint64(current.Size()) > limit/filesPerLimit:
		rotated := strings.TrimSuffix(current.Name(), ".log") + now.UTC().Format("-20060102T150405.000") + ".log"
		if err := dir.Rename(current.Name(), rotated); err != nil {
			return deleted, fmt.Errorf("rotate log: %w", err)
		}
	case len(deleted) > 0: // the open file may be among them if the clock was set back
	default:
		return nil, nil
	}
	// The next call tries again, so a failure matters only above the limit.
	if err := reopen(); err != nil && total > limit {
		return deleted, fmt.Errorf("start a new log file: %w", err)
	}
	return deleted, nil
}

// serverLogs lists PostgreSQL's log files, oldest first. For equal times, a rotated file sorts before its successor.
// A file with a future date is not being written, and sorts first.
func serverLogs(dir fs.FS, now time.Time) (files []fs.FileInfo, total uint64, err error) {
	entries, err := fs.ReadDir(dir, ".")
	if err != nil {
		return nil, 0, fmt.Errorf("list logs: %w", err)
	}
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && info.Mode().IsRegular() && (weekdayLog.MatchString(e.Name()) || rotatedLog.MatchString(e.Name())) {
			files, total = append(files, info), total+uint64(info.Size())
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int {
		return cmp.Or(age.Credible(a.ModTime(), now).Compare(age.Credible(b.ModTime(), now)), strings.Compare(a.Name(), b.Name()))
	})
	return files, total, nil
}

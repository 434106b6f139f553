package logs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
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
	weekdayLog = regexp.MustCompile(`^postgresql-[A-Z][a-z]{2}\.(log|csv)$`)
	rotatedLog = regexp.MustCompile(`^postgresql-[A-Z][a-z]{2}-\d{8}T\d{6}\.\d{3}\.(log|csv)$`)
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
		if !tooLarge && (!rotatedLog.MatchString(file.names[0]) || now.Sub(file.modified) < rotatedRetention) {
			continue
		}
		for _, name := range slices.Backward(file.names) { // the audit would read a text file that has lost its CSV file
			if err := dir.Remove(name); err != nil {
				return deleted, fmt.Errorf("delete old log: %w", err)
			}
		}
		if total -= file.size; tooLarge {
			deleted = append(deleted, file.names...)
		}
	}
	switch {
	case rotatedLog.MatchString(current.names[0]): // PostgreSQL has not reopened its log yet
	case current.size > limit/filesPerLimit:
		for _, name := range current.names {
			if err := dir.Rename(name, current.stem+now.UTC().Format("-20060102T150405.000")+filepath.Ext(name)); err != nil {
				return deleted, fmt.Errorf("rotate log: %w", err)
			}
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

// serverLog is a text file and the CSV file with the same messages, which are rotated and deleted together. Either may be missing.
type serverLog struct {
	stem     string // the name without its suffix
	names    []string
	size     uint64
	modified time.Time
}

// serverLogs lists PostgreSQL's logs, oldest first. For equal times, a rotated log sorts before its successor.
// A log with a future date is not being written, and sorts first.
func serverLogs(dir fs.FS, now time.Time) (logs []serverLog, total uint64, err error) {
	entries, err := fs.ReadDir(dir, ".")
	if err != nil {
		return nil, 0, fmt.Errorf("list logs: %w", err)
	}
	for _, e := range entries { // sorted by name
		info, err := e.Info()
		if err != nil || !info.Mode().IsRegular() || !weekdayLog.MatchString(e.Name()) && !rotatedLog.MatchString(e.Name()) {
			continue
		}
		stem := strings.TrimSuffix(e.Name(), filepath.Ext(e.Name()))
		if len(logs) == 0 || logs[len(logs)-1].stem != stem {
			logs = append(logs, serverLog{stem: stem})
		}
		log := &logs[len(logs)-1]
		log.names = append(log.names, e.Name())
		log.modified = info.ModTime() // that of the text file, which comes last and gets every message
		log.size += uint64(info.Size())
		total += uint64(info.Size())
	}
	slices.SortFunc(logs, func(a, b serverLog) int {
		return cmp.Or(age.Credible(a.modified, now).Compare(age.Credible(b.modified, now)), strings.Compare(a.names[0], b.names[0]))
	})
	return logs, total, nil
}

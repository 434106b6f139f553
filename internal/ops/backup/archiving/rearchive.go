package archiving

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// Rearchive marks the WAL that the former primary has not archived as ready in a replica's data directory, and returns the file
// names. It must run before the promotion, because a later checkpoint may delete the files. For last, see [decideUnarchived]. It
// is idempotent.
func Rearchive(dataDir, last string) ([]string, error) {
	walDir := filepath.Join(dataDir, "pg_wal")
	status := filepath.Join(walDir, "archive_status")
	present, err := ListTrimSuffix(walDir, "")
	if err != nil {
		return nil, err
	}
	marked, err := ListTrimSuffix(status, ".done")
	if err != nil {
		return nil, err
	}
	dir, err := fsx.OpenRoot(status)
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	defer func() { _ = dir.Close() }()
	files := slices.DeleteFunc(decideUnarchived(marked, present, last), func(name string) bool { return isPlaceholder(walDir, name) })
	for _, name := range files {
		if err := dir.Rename(name+".done", name+".ready"); err != nil {
			return nil, fmt.Errorf("queue a WAL file for archiving: %w", err)
		}
	}
	if len(files) > 0 {
		err = fsx.SyncDir(status)
	}
	return files, errors.Join(err, resetBacklogAge(dir))
}

// resetBacklogAge dates all marks of unarchived files now, because [Backlog] reads the age from them. A replica archives nothing, so
// the marks that remain from its earlier time as the primary would look like a failure of the repository.
func resetBacklogAge(status *os.Root) error {
	waiting, err := ListTrimSuffix(status.Name(), ".ready")
	if err != nil {
		return err
	}
	now := time.Now()
	for _, name := range waiting {
		// A restartpoint may delete the mark meanwhile.
		if err := status.Chtimes(name+".ready", now, now); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("date an unarchived WAL file: %w", err)
		}
	}
	return nil
}

// isPlaceholder recognizes the history file of a skipped timeline. The repository may hold a real one with that name.
func isPlaceholder(walDir, name string) bool {
	if !strings.HasSuffix(name, wal.HistorySuffix) {
		return false
	}
	text, err := fsx.ReadFile(filepath.Join(walDir, name))
	return err == nil && (len(text) == 0 || string(text) == wal.HistoryPlaceholder)
}

// ListTrimSuffix returns the file names in dir that end with suffix, without the suffix.
func ListTrimSuffix(dir, suffix string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	var out []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), suffix); ok {
			out = append(out, name)
		}
	}
	return out, nil
}

// maxUnarchived limits rearchiving to 2 GB of WAL when the lost primary's archive position is unknown.
const maxUnarchived = 128

// decideUnarchived returns the files in a replica's pg_wal that it must archive after promotion. PostgreSQL marks received WAL as
// archived, although the primary may be lost before archiving it. marked are the files with that mark, and present all files in pg_wal.
// last is the newest file known to be archived, or "". Archiving a file twice does no damage, but it delays newer WAL and the next
// shutdown.
func decideUnarchived(marked, present []string, last string) []string {
	exists := make(map[string]bool, len(present)) // there may be tens of thousands, and a promotion waits
	for _, name := range present {
		exists[name] = true
	}
	// A companion file such as NAME.backup is archived after its WAL segment.
	last, _, _ = strings.Cut(last, ".")
	archived, err := wal.ParseSegment(last)
	isKnown := err == nil
	var segments []wal.Segment
	var files []string
	for _, name := range marked {
		if !exists[name] {
			continue
		}
		if segment, err := wal.ParseSegment(name); err == nil {
			segments = append(segments, segment)
		}
		// PostgreSQL archives history files before segments, so those of earlier timelines are in the repository, or precede all its
		// backups. That of the timeline of last is missing there if backups were turned on during that timeline.
		if timeline, ok := wal.ParseHistoryName(name); ok && (!isKnown || timeline >= archived.Timeline) {
			files = append(files, name)
		}
	}
	slices.Sort(files)
	slices.SortFunc(segments, wal.Segment.Compare)
	if isKnown {
		segments = slices.DeleteFunc(segments, func(s wal.Segment) bool { return s.Compare(archived) <= 0 })
	} else {
		segments = segments[max(0, len(segments)-maxUnarchived):]
	}
	for _, segment := range segments {
		files = append(files, segment.String())
	}
	return files
}

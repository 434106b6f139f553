package archiving

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
	"pgha/internal/pg/patroni"
)

// Progress is what a replica knows about the archiving of the former primary.
type Progress struct {
	Last     string                 // the newest file known to be archived, or ""
	Since    time.Time              // the start of uninterrupted archiving
	Switches []patroni.HistoryEntry // the ends of the earlier timelines
}

// hasHistoryBefore reports whether the repository has the history files that precede a timeline with archived WAL. The first
// promotion during archiving queues them all, including those from a time when archiving was off or suspended.
func (p Progress) hasHistoryBefore(timeline uint32) bool {
	return slices.ContainsFunc(p.Switches, func(end patroni.HistoryEntry) bool {
		return end.EndedAfter(p.Since) && end.Timeline < int(timeline)
	})
}

// Rearchive marks the WAL that the former primary has not archived as ready in a replica's data directory, and returns the file
// names. It must run before the promotion, because a later checkpoint may delete the files. It is idempotent.
func Rearchive(dataDir string, progress Progress) ([]string, error) {
	listing, err := listWAL(dataDir)
	if err != nil {
		return nil, err
	}
	dir, err := fsx.OpenRoot(listing.statusDir)
	if err != nil {
		return nil, fmt.Errorf("list unarchived WAL: %w", err)
	}
	defer func() { _ = dir.Close() }()
	files := decideUnarchived(trimSuffix(listing.marks, ".done"), listing.present, progress)
	files = slices.DeleteFunc(files, func(name string) bool { return isPlaceholder(listing.walDir, name) })
	for _, name := range files {
		if err := dir.Rename(name+".done", name+".ready"); err != nil {
			return nil, fmt.Errorf("queue a WAL file for archiving: %w", err)
		}
	}
	resetBacklogAge(dir, slices.Concat(files, trimSuffix(listing.marks, ".ready")))
	if len(files) == 0 {
		return nil, nil
	}
	return files, fsx.SyncDir(listing.statusDir)
}

// resetBacklogAge dates the marks of unarchived files now, because [Backlog] reads the age from them. A replica archives nothing, so
// the marks that remain from its earlier time as the primary would look like a failure of the repository.
func resetBacklogAge(status *os.Root, waiting []string) {
	now := time.Now()
	for _, name := range waiting {
		// A restartpoint may delete the mark meanwhile. Any other error causes at most an early warning.
		_ = status.Chtimes(name+".ready", now, now)
	}
}

// isPlaceholder recognizes the history file of a skipped timeline. The repository may hold a real one with that name.
func isPlaceholder(walDir, name string) bool {
	if !strings.HasSuffix(name, wal.HistorySuffix) {
		return false
	}
	text, err := fsx.ReadFile(filepath.Join(walDir, name))
	return err == nil && (len(text) == 0 || string(text) == wal.HistoryPlaceholder)
}

// maxUnarchived limits rearchiving to 2 GB of WAL when the lost primary's archive position is unknown.
const maxUnarchived = 128

// decideUnarchived returns the files in a replica's pg_wal that it must archive after promotion. PostgreSQL marks received WAL as
// archived, although the primary may be lost before archiving it. marked are the files with that mark, and present all files in pg_wal.
// Archiving a file twice does no damage, but it delays newer WAL and the next shutdown.
func decideUnarchived(marked, present []string, progress Progress) []string {
	exists := make(map[string]bool, len(present)) // there may be tens of thousands, and a promotion waits
	for _, name := range present {
		exists[name] = true
	}
	// A companion file such as NAME.backup is archived after its WAL segment.
	last, _, _ := strings.Cut(progress.Last, ".")
	archived, err := wal.ParseSegment(last)
	isKnown := err == nil
	var firstHistory uint32
	if isKnown && progress.hasHistoryBefore(archived.Timeline) {
		firstHistory = archived.Timeline // PostgreSQL archives history files before segments
	}
	var segments []wal.Segment
	var files []string
	for _, name := range marked {
		if !exists[name] {
			continue
		}
		if segment, err := wal.ParseSegment(name); err == nil {
			segments = append(segments, segment)
		}
		if timeline, ok := wal.ParseHistoryName(name); ok && timeline >= firstHistory {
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

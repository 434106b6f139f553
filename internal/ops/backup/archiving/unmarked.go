package archiving

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
)

// queueUnmarkedSegments queues the segments of ended timelines that have no mark although a restore needs them, and returns their names.
// The primary that wrote them may have been lost before it archived them.
func queueUnmarkedSegments(dataDir string, listing walListing, postgres *syscall.Credential) (queued []string, _ error) {
	unmarked := findUnmarked(listing.present, listing.marks)
	if len(unmarked) == 0 {
		return nil, nil
	}
	history, err := pgdata.ReadTimelines(dataDir, 0)
	if err != nil {
		return nil, err
	}
	size := SegmentSize(dataDir)
	for _, segment := range unmarked {
		if !precedesFork(segment, history, size) {
			continue
		}
		mark := filepath.Join(listing.statusDir, segment.String()+".ready")
		if err := fsx.WriteFile(mark, nil, 0o600, int(postgres.Uid), int(postgres.Gid)); err != nil {
			return queued, fmt.Errorf("queue a WAL file for archiving: %w", err)
		}
		queued = append(queued, segment.String())
	}
	return queued, nil
}

// findUnmarked returns the segments without a mark, except those of the newest timeline, which PostgreSQL is writing or will write.
func findUnmarked(present, marks []string) (unmarked []wal.Segment) {
	isMarked := make(map[string]bool, len(marks))
	for _, mark := range marks {
		isMarked[strings.TrimSuffix(mark, filepath.Ext(mark))] = true
	}
	var newest uint32
	for _, name := range present {
		segment, err := wal.ParseSegment(name)
		if err != nil {
			continue
		}
		newest = max(newest, segment.Timeline)
		if !isMarked[name] {
			unmarked = append(unmarked, segment)
		}
	}
	return slices.DeleteFunc(unmarked, func(s wal.Segment) bool { return s.Timeline == newest })
}

// precedesFork reports whether a restore along history reads a segment of an ended timeline.
func precedesFork(segment wal.Segment, history wal.History, segmentSize uint64) bool {
	i := history.Index(segment.Timeline)
	if i < 0 || segment.Timeline == history.Newest() {
		return false
	}
	number := segment.Number(segmentSize)
	return number >= history.Begin(i)/segmentSize && number < history[i].End/segmentSize
}

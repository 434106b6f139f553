package selection

import (
	"math"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/pg/pgbackrest"
)

// WALFiles are WAL files by their position, counted in files.
type WALFiles map[uint64]WALFile

// WALFile is an archived WAL file, with the repository that has it.
type WALFile struct {
	wal.Segment
	Repo       int
	Repository Repository
}

// Add adds a repository's files that belong to the history of a timeline, from the first one that was archived since a time.
// A slow clock may have dated later files before that time.
func (files WALFiles) Add(e Repository, repo int, a pgbackrest.Archive, timeline uint32, size uint64, since time.Time) {
	path, first := a.PathTo(timeline), uint64(math.MaxUint64)
	isOnPath := func(s wal.Segment) bool { return s.Number(size) < path[s.Timeline]/size } // before the history leaves its timeline
	for segment, stored := range a.Segments {
		if isOnPath(segment) && !stored.Before(since) {
			first = min(first, segment.Number(size))
		}
	}
	for segment := range a.Segments {
		position := segment.Number(size)
		if position >= first && isOnPath(segment) && segment.Timeline > files[position].Timeline {
			files[position] = WALFile{segment, repo, e}
		}
	}
}

func (a *archive) filesOn(timeline uint32, size uint64) WALFiles {
	files := WALFiles{}
	files.Add(nil, 0, a.Archive, timeline, size, time.Time{})
	return files
}

// SegmentBefore compares WAL positions, ignoring timelines.
func SegmentBefore(a, b wal.Segment) bool {
	return a.Log < b.Log || (a.Log == b.Log && a.File < b.File)
}

// LastWAL is the most recently archived segment.
type LastWAL struct {
	File wal.Segment
	At   time.Time
}

// NewestWAL returns the file that was archived last. Among files of the same second, that is the one with the highest position.
func NewestWAL(a pgbackrest.Archive) (last LastWAL) {
	for file, at := range a.Segments {
		if at.After(last.At) || (at.Equal(last.At) && SegmentBefore(last.File, file)) {
			last = LastWAL{file, at}
		}
	}
	return last
}

// LastArchived returns the WAL file with the highest position at the time of the plan.
func (c Candidate) LastArchived() (last wal.Segment) {
	for file := range c.Archived {
		if file.Timeline <= c.Timeline && SegmentBefore(last, file) {
			last = file
		}
	}
	return last
}

// Files returns the archived WAL files that lead to the candidate's timeline.
func (c Candidate) Files(size uint64) WALFiles { return c.source.filesOn(c.Timeline, size) }

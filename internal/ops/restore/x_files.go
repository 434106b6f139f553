package restore

import (
	"math"
	"time"

	"pgha/internal/pg/pgbackrest"
)

// archivedFiles are WAL files by their position, counted in files.
type archivedFiles map[uint64]archivedFile

type archivedFile struct {
	pgbackrest.Segment
	repo       int
	repository Repository
}

// add adds a repository's files that belong to the history of a timeline, from the first one that was archived since a time.
// A slow clock may have dated later files before that time.
func (files archivedFiles) add(e Repository, repo int, a pgbackrest.Archive, timeline uint32, size uint64, since time.Time) {
	path, first := a.PathTo(timeline), uint64(math.MaxUint64)
	for segment, stored := range a.Segments {
		if position := segmentNumber(segment, size); !stored.Before(since) && position < path[segment.Timeline]/size {
			first = min(first, position)
		}
	}
	for segment := range a.Segments {
		position := segmentNumber(segment, size)
		if position >= first && position < path[segment.Timeline]/size && segment.Timeline > files[position].Timeline {
			files[position] = archivedFile{segment, repo, e}
		}
	}
}

func (a *archive) filesOn(timeline uint32, size uint64) archivedFiles {
	files := archivedFiles{}
	files.add(nil, 0, a.Archive, timeline, size, time.Time{})
	return files
}

// segmentNumber returns a file's position, counted in files.
func segmentNumber(s pgbackrest.Segment, size uint64) uint64 {
	return uint64(s.Log)<<32/size + uint64(s.File)
}

// segmentOf is the inverse of [segmentNumber].
func segmentOf(timeline uint32, number, size uint64) pgbackrest.Segment {
	return pgbackrest.Segment{Timeline: timeline, Log: uint32(number * size >> 32), File: uint32(number * size % (1 << 32) / size)}
}

// segmentBefore compares WAL positions, ignoring timelines.
func segmentBefore(a, b pgbackrest.Segment) bool {
	return a.Log < b.Log || a.Log == b.Log && a.File < b.File
}

// lastWAL is the most recently archived segment.
type lastWAL struct {
	file pgbackrest.Segment
	at   time.Time
}

func newestWAL(a pgbackrest.Archive) (last lastWAL) {
	for file, at := range a.Segments {
		if at.After(last.at) || at.Equal(last.at) && segmentBefore(last.file, file) {
			last = lastWAL{file, at}
		}
	}
	return last
}

// lastArchived returns the WAL file with the highest position at the time of the plan.
func (c candidate) lastArchived() (last pgbackrest.Segment) {
	for file := range c.archived {
		if file.Timeline <= c.timeline && segmentBefore(last, file) {
			last = file
		}
	}
	return last
}

// files returns the archived WAL files that lead to the candidate's timeline.
func (c candidate) files(size uint64) archivedFiles { return c.source.filesOn(c.timeline, size) }

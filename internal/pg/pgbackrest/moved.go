package pgbackrest

import "pgha/internal/base/wal"

// These names have moved to package wal.
type (
	Segment = wal.Segment
	Fork    = wal.Fork
)

// DefaultSegmentSize has moved to package wal.
const DefaultSegmentSize = wal.DefaultSegmentSize

// These functions have moved to package wal.
var (
	ParseSegment = wal.ParseSegment
	ParseLSN     = wal.ParseLSN
	ParseHistory = wal.ParseFork
)

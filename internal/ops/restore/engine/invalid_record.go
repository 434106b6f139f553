package engine

import (
	"errors"
	"regexp"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/selection"
)

// invalidRecordRE matches the messages of PostgreSQL's xlogreader.c. They name the position of a record, or the file of a page.
var invalidRecordRE = regexp.MustCompile(`LOG:  (?:invalid|incorrect|unexpected|out-of-sequence|record|contrecord|there is no contrecord) ` +
	`.*(?:(?:at|by) ([0-9A-F]+/[0-9A-F]+)|segment ([0-9A-F]{24}))`)

// findEarlyEnd returns the position at which invalid WAL has ended an attempt, although later WAL is archived. With a recovery target,
// PostgreSQL fails as it does at the end of the archive, and only its log shows the difference.
func findEarlyEnd(c selection.Candidate, err error, serverLog string, size uint64) (position uint64, found bool) {
	if early, ok := errors.AsType[earlyEndError](err); ok {
		return early.position, true
	}
	all := invalidRecordRE.FindAllStringSubmatch(serverLog, -1)
	if len(all) == 0 || !errors.As(err, new(TargetNotReachedError)) {
		return 0, false
	}
	last := all[len(all)-1]
	if file, notFile := wal.ParseSegment(last[2]); notFile == nil {
		return file.Start(size), file.Start(size) < c.WALEnd
	}
	position, notPosition := wal.ParseLSN(last[1])
	return position, notPosition == nil && position < c.WALEnd
}

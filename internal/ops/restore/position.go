package restore

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
)

// Position is a place in the WAL. As a target it depends on no clock: the records that begin before it are replayed.
type Position struct {
	LSN      uint64 `json:"lsn"`
	Timeline uint32 `json:"timeline"`
	// Archive names the archive of an earlier major version, whose timelines have numbers of their own; "" is the newest.
	Archive string `json:"archive,omitempty"`
}

const positionPrefix = "lsn:"

var positionRE = regexp.MustCompile(`^lsn:([[:xdigit:]]{1,8}/[[:xdigit:]]{1,8})@(\d{1,9})(?::(\d{1,3}-\d{1,6}))?$`)

func formatLSN(lsn uint64) string { return fmt.Sprintf("%X/%X", lsn>>32, uint32(lsn)) }

// String returns the form that --to accepts.
func (p Position) String() string {
	text := fmt.Sprintf("%s%s@%d", positionPrefix, formatLSN(p.LSN), p.Timeline)
	if p.Archive != "" {
		text += ":" + p.Archive
	}
	return text
}

func (p Position) isSet() bool { return p.Timeline != 0 }

func parsePosition(text string) (Position, error) {
	if m := positionRE.FindStringSubmatch(text); m != nil {
		lsn, err := pgbackrest.ParseLSN(m[1])
		timeline, _ := strconv.ParseUint(m[2], 10, 32) // at most nine digits
		if err == nil && timeline != 0 {
			return Position{lsn, uint32(timeline), m[3]}, nil
		}
	}
	return Position{}, cluster.Errorf(cluster.CodeBadRequest,
		"%q is not a position: give the LSN and the timeline, such as lsn:0/3000148@2", text)
}

// segmentNumber returns a file's position, counted in files.
func segmentNumber(s pgbackrest.Segment, size uint64) uint64 {
	return uint64(s.Log)<<32/size + uint64(s.File)
}

// segmentOf is the inverse of [segmentNumber].
func segmentOf(timeline uint32, number, size uint64) pgbackrest.Segment {
	return pgbackrest.Segment{Timeline: timeline, Log: uint32(number * size >> 32), File: uint32(number * size % (1 << 32) / size)}
}

// unarchivedError is the refusal of a position whose WAL file is not in the repository.
type unarchivedError struct {
	error
	file pgbackrest.Segment
}

func (u unarchivedError) Unwrap() error { return u.error }

// backupsFor returns the backups that reach a position, newest first.
func (a *archive) backupsFor(p Position, size uint64) ([]pgbackrest.Backup, error) {
	_, known := a.Forks[p.Timeline]
	if known || a.LastFileStart(p.Timeline, size) > 0 {
		_, known = a.filesOn(p.Timeline, size)[p.LSN/size]
	}
	if !known {
		refusal := cluster.Errorf(cluster.CodeBadRequest, "the repository has no WAL at %s: check the LSN and the timeline", p)
		return nil, unarchivedError{refusal, segmentOf(p.Timeline, p.LSN/size, size)}
	}
	open := *a
	open.closed = false // the position is not beyond the end
	cov, err := open.coverageOf(p.Timeline, size, "")
	if err != nil {
		return nil, err
	}
	return decideBackupsBefore(p, cov, size)
}

// decideBackupsBefore is [decideBaseBackups] for a position.
func decideBackupsBefore(p Position, cov coverage, size uint64) ([]pgbackrest.Backup, error) {
	usable := slices.DeleteFunc(slices.Clone(cov.backups), func(b pgbackrest.Backup) bool { return b.StopLSN > p.LSN })
	if len(usable) == 0 {
		p.LSN = cov.backups[0].StopLSN
		return nil, cluster.Errorf(cluster.CodeBadRequest, "the oldest position is %s: there is no earlier backup", p)
	}
	gaps := slices.DeleteFunc(slices.Clone(cov.gaps), func(g pgbackrest.Gap) bool { return segmentNumber(g.First, size) > p.LSN/size })
	return decideBaseBackups(Target{}, coverage{usable, gaps})
}

package target

import (
	"fmt"
	"regexp"
	"strconv"

	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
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

// String returns the form that --to accepts.
func (p Position) String() string {
	text := fmt.Sprintf("%s%s@%d", positionPrefix, wal.FormatLSN(p.LSN), p.Timeline)
	if p.Archive != "" {
		text += ":" + p.Archive
	}
	return text
}

// IsSet tells a position from the zero value. There is no timeline 0.
func (p Position) IsSet() bool { return p.Timeline != 0 }

func parsePosition(text string) (Position, error) {
	if m := positionRE.FindStringSubmatch(text); m != nil {
		lsn, err := wal.ParseLSN(m[1])
		timeline, _ := strconv.ParseUint(m[2], 10, 32) // at most nine digits
		if err == nil && timeline != 0 {
			return Position{lsn, uint32(timeline), m[3]}, nil
		}
	}
	return Position{}, cluster.Errorf(cluster.CodeBadRequest,
		"%q is not a position: give the LSN and the timeline, such as lsn:0/3000148@2", text)
}

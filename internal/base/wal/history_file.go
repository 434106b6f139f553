package wal

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A promotion writes a history file for the new timeline. The file has a line for each ancestor, oldest first, with the ancestor's ID,
// the position at which the next timeline forked from it, and the reason:
//
//	1	0/3000050	no recovery target specified
//	2	0/5000148	before 2026-12-21 14:02:59.25+00

// HistorySuffix ends the name of each history file.
const HistorySuffix = ".history"

// HistoryPlaceholder is the content of a history file that only reserves its timeline ID. pgha writes such files to make a
// promotion skip IDs, because PostgreSQL takes the first ID that has no history file.
const HistoryPlaceholder = "# the number of this timeline is taken\n"

// HistoryName returns the name of a timeline's history file, such as 0000000A.history.
func HistoryName(timeline uint32) string { return fmt.Sprintf("%08X%s", timeline, HistorySuffix) }

// ParseHistoryName is the inverse of [HistoryName]. ok is false for the name of any other file.
func ParseHistoryName(name string) (timeline uint32, ok bool) {
	digits, hasSuffix := strings.CutSuffix(name, HistorySuffix)
	if !hasSuffix {
		return 0, false
	}
	return parseField(digits)
}

// Fork is the point at which a timeline branches off its parent. Each line of a history file describes one.
type Fork struct {
	Parent uint32
	LSN    uint64
	// Targeted is true if recovery stopped at a target (PITR). Otherwise all available WAL of the parent was replayed, as in a failover.
	Targeted bool
}

// parseForks parses each line of a history file, except for empty lines and comments.
func parseForks(content []byte) (forks []Fork, _ error) {
	for line := range strings.Lines(string(content)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 2 {
			return nil, invalidLineError(line)
		}
		parent, parentErr := strconv.ParseUint(fields[0], 10, 32)
		lsn, lsnErr := ParseLSN(fields[1])
		if parentErr != nil || lsnErr != nil {
			return nil, invalidLineError(line)
		}
		hasReason := len(fields) > 2
		targeted := hasReason && !strings.Contains(line, "no recovery target specified")
		forks = append(forks, Fork{Parent: uint32(parent), LSN: lsn, Targeted: targeted})
	}
	return forks, nil
}

func invalidLineError(line string) error {
	return fmt.Errorf("%q is not a valid line of a history file", line)
}

// ParseFork returns where the timeline of a history file leaves its parent, which the last line says. It fails if the file names no
// parent. It does not check the order of the earlier lines, because the result does not depend on them.
func ParseFork(content []byte) (Fork, error) {
	forks, err := parseForks(content)
	if err != nil {
		return Fork{}, err
	}
	if len(forks) == 0 {
		return Fork{}, errors.New("a history file is empty")
	}
	return forks[len(forks)-1], nil
}

// ParseHistory parses the history file of a timeline. Like PostgreSQL, it requires the IDs to rise up to the timeline's own, and takes
// an empty file or a [HistoryPlaceholder] for a timeline without ancestors.
func ParseHistory(timeline uint32, content []byte) (History, error) {
	forks, err := parseForks(content)
	if err != nil {
		return nil, err
	}
	var history History
	var previous uint32
	for _, fork := range forks {
		if fork.Parent <= previous || fork.Parent >= timeline {
			return nil, fmt.Errorf("timeline %d is out of order in the history of timeline %d", fork.Parent, timeline)
		}
		history = append(history, Timeline{ID: fork.Parent, End: fork.LSN})
		previous = fork.Parent
	}
	return append(history, Timeline{ID: timeline, End: math.MaxUint64}), nil
}

package pgdata

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/fsx"
)

// timelineSpan is the part of a timeline that belongs to a history.
type timelineSpan struct {
	id         int
	begin, end uint64
}

// timelineHistory lists a timeline's ancestors, oldest first, and then the timeline itself.
type timelineHistory []timelineSpan

func (h timelineHistory) newest() int { return h[len(h)-1].id }

// includes reports whether a timeline's WAL up to lsn belongs to the history. A timeline before the first one counts as an ancestor,
// because PostgreSQL also runs without the history file that would name it.
func (h timelineHistory) includes(timeline int, lsn uint64) bool {
	for _, span := range h {
		if span.id == max(timeline, h[0].id) {
			return lsn <= span.end
		}
	}
	return false
}

func historyName(timeline int) string { return fmt.Sprintf("%08X.history", timeline) }

// readLatestHistory returns the history that a standby on the current timeline follows when it starts: that of the last consecutive
// history file. Placeholders at the end do not count, because the launcher removes them before a start.
func readLatestHistory(dir string, current int) (timelineHistory, error) {
	latest := current
	for {
		if _, err := os.Lstat(filepath.Join(dir, "pg_wal", historyName(latest+1))); err != nil {
			break
		}
		latest++
	}
	for ; ; latest-- {
		history, err := readHistory(dir, latest)
		if err != nil || len(history) > 1 || latest == current {
			return history, err
		}
	}
}

// readFollowedHistory is [readLatestHistory], unless the data has diverged from it: a running server then stays on its timeline.
func readFollowedHistory(dir string, points recoveryPoints) (timelineHistory, error) {
	history, err := readLatestHistory(dir, points.timeline())
	if err != nil || !points.canFollow(history) {
		return readHistory(dir, points.timeline())
	}
	return history, nil
}

// readHistory reads a timeline's history file. Without one, the timeline has no ancestors.
func readHistory(dir string, timeline int) (timelineHistory, error) {
	text, err := fsx.ReadFile(filepath.Join(dir, "pg_wal", historyName(timeline)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the timeline history: %w", err)
	}
	return parseHistory(timeline, string(text))
}

func parseHistory(timeline int, text string) (timelineHistory, error) {
	var history timelineHistory
	var parent timelineSpan
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var id int
		var position string
		_, scanErr := fmt.Sscanf(line, "%d %s", &id, &position)
		end, err := ParseLSN(position)
		if scanErr != nil || err != nil || id <= parent.id || id >= timeline {
			return nil, fmt.Errorf("pg_wal/%s is damaged", historyName(timeline))
		}
		parent = timelineSpan{id: id, begin: parent.end, end: end}
		history = append(history, parent)
	}
	return append(history, timelineSpan{id: timeline, begin: parent.end, end: math.MaxUint64}), nil
}

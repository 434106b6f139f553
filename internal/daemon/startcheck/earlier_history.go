package startcheck

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// completeHistory writes the missing history files of the timelines before the primary's. A standby on an earlier timeline fetches them
// all. complete_history in assets/launcher/pgha_timeline.py does the same for a new replica, and at each promotion.
func completeHistory(walDir string, timeline uint32, uid, gid int) error {
	var missing []uint32
	for id := uint32(2); id < timeline; id++ { // the first timeline has no history file
		if isMissing(filepath.Join(walDir, wal.HistoryName(id))) {
			missing = append(missing, id)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	current, err := fsx.ReadFile(filepath.Join(walDir, wal.HistoryName(timeline)))
	if err != nil {
		return err
	}
	if _, err := wal.ParseFork(current); err != nil { // it would make each ancestor look like a skipped number
		return fmt.Errorf("read the history of timeline %d: %w", timeline, err)
	}
	for _, id := range missing {
		text := deriveHistory(current, id)
		if err := fsx.WriteFile(filepath.Join(walDir, wal.HistoryName(id)), []byte(text), 0o600, uid, gid); err != nil {
			return err
		}
	}
	return nil
}

// deriveHistory returns the lines of a history before that of an ancestor, or a placeholder for any other timeline.
func deriveHistory(history []byte, timeline uint32) string {
	var before strings.Builder
	for line := range strings.Lines(string(history)) {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if fields[0] == strconv.FormatUint(uint64(timeline), 10) && before.Len() > 0 {
			return before.String()
		}
		before.WriteString(line)
	}
	return wal.HistoryPlaceholder
}

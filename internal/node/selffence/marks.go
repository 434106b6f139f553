package selffence

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"pgha/internal/base/fsx"
)

// maxRuns is the number of daemon starts that a node remembers.
const maxRuns = 64

// mark is a point in the history of a node's disk. It is persisted before it is sent, so a peer can have seen a mark that the
// disk lacks only after a rollback.
type mark struct {
	Join  string `json:"join,omitempty"` // join token ID; a rejoin starts a new history
	Start uint64 `json:"start"`          // counts the starts of the daemon
	Run   string `json:"run,omitempty"`  // random per start; "" means no mark
	Beat  uint64 `json:"beat"`           // increments while the daemon runs
}

// markLog holds a node's own marks and the newest mark of each peer. It is not safe for concurrent use.
type markLog struct {
	Runs []mark          `json:"runs"` // the last mark of each run, oldest first
	Seen map[string]mark `json:"seen"` // by name
	join string
}

func (m *markLog) load(path, join string) error {
	m.join = join
	if err := fsx.ReadJSON(path, m); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read start marks: %w", err)
	}
	if m.Seen == nil {
		m.Seen = map[string]mark{}
	}
	return nil
}

// latest returns the newest persisted mark, or an empty mark before the first run.
func (m *markLog) latest() mark {
	if len(m.Runs) == 0 {
		return mark{Join: m.join}
	}
	return m.Runs[len(m.Runs)-1]
}

// isMissing reports whether this disk lacks seen, a mark that a peer received from this node.
func (m *markLog) isMissing(seen mark) bool {
	if seen.Run == "" || seen.Join != m.join {
		return false
	}
	i := slices.IndexFunc(m.Runs, func(r mark) bool { return r.Run == seen.Run })
	if i >= 0 {
		return m.Runs[i].Beat < seen.Beat
	}
	pruned := len(m.Runs) >= maxRuns && seen.Start < m.Runs[0].Start
	return !pruned
}

func (m *markLog) lastSeen(name string) mark { return m.Seen[name] }

// recordPeer records a peer's mark. A new run is accepted only once ack shows that the peer knows the previously seen run. A
// rolled-back peer does not, and keeps receiving the old mark until it notices.
func (m *markLog) recordPeer(name string, got mark, ack string) {
	old := m.Seen[name]
	if got.Run != "" && (got.Run == old.Run && got.Beat > old.Beat || got.Run != old.Run && old.Run == ack) {
		m.Seen[name] = got
	}
}

// beginRun durably writes the first mark of a new run.
func (m *markLog) beginRun(path string) error {
	raw := make([]byte, 8)
	if _, err := rand.Read(raw); err != nil {
		return fmt.Errorf("make start mark: %w", err)
	}
	next := mark{Join: m.join, Start: m.latest().Start + 1, Run: hex.EncodeToString(raw)}
	runs := append(slices.Clone(m.Runs), next)
	return m.save(path, runs[max(0, len(runs)-maxRuns):])
}

// increment durably advances the newest mark. If the write fails, the mark is unchanged, so peers never see more than the disk holds.
func (m *markLog) increment(path string) error {
	if len(m.Runs) == 0 {
		return nil // no run yet
	}
	runs := slices.Clone(m.Runs)
	runs[len(runs)-1].Beat++
	return m.save(path, runs)
}

func (m *markLog) save(path string, runs []mark) error {
	if err := fsx.UpdateJSON(path, markLog{Runs: runs, Seen: m.Seen}, 0o600); err != nil {
		return fmt.Errorf("write start mark: %w", err)
	}
	m.Runs = runs
	return nil
}

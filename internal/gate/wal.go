package gate

import (
	"fmt"

	"pgha/internal/base/wal"
)

// Position is a point in the WAL. The zero value means unknown.
type Position struct {
	Timeline int    `json:"timeline"`
	LSN      uint64 `json:"lsn"`
}

// String formats the LSN as PostgreSQL does.
func (p Position) String() string {
	return fmt.Sprintf("%s on timeline %d", wal.FormatLSN(p.LSN), p.Timeline)
}

// Reaches reports whether WAL that ends at p can contain q. A higher LSN on an older
// timeline cannot: that WAL belongs to an abandoned branch.
func (p Position) Reaches(q Position) bool { return p.Timeline >= q.Timeline && p.LSN >= q.LSN }

// Watermark is the position up to which the primary may have acknowledged commits. A node's name in
// Patroni's sync key does not prove that it has them: its disk may have been restored from a snapshot.
type Watermark struct {
	Position
	// History is the View.History in which the position was recorded. In any other it has no effect.
	History int64 `json:"history"`
}

// Watermark returns the position that the record requires, or the zero Position.
func (v View) Watermark() Position {
	if v.Record == nil || v.History == 0 || v.Record.Acked.History != v.History {
		return Position{}
	}
	return v.Record.Acked.Position
}

// nextWatermark returns the watermark for a new record. Only a primary moves it.
func nextWatermark(v View, l LocalState) Watermark {
	mark := v.Watermark()
	if l.Process == Primary && l.WAL.LSN != 0 {
		if !l.WAL.Reaches(mark) { // an asynchronous failover has lost these commits
			mark = Position{}
		}
		if l.Acked > mark.LSN {
			mark = Position{l.WAL.Timeline, l.Acked}
		}
	}
	if mark.LSN == 0 || v.History == 0 {
		return Watermark{}
	}
	return Watermark{mark, v.History}
}

// WALCheck is the result of comparing a node's WAL with the watermark.
type WALCheck struct {
	// Refusal is the reason against a promotion of the node, or "".
	Refusal string
	// Behind is false if the refusal only means that a position is not known yet.
	Behind bool
}

// checkWAL decides whether this node has all the WAL that a promotion requires. A remote replica counts as behind.
func checkWAL(o observation, g guards) WALCheck {
	mark := o.view.Watermark()
	if isBarredBySite(o) && g.enabled(guardRemote) {
		return WALCheck{Refusal: "this node is not in the active site", Behind: true}
	}
	if mark.LSN == 0 || !g.enabled(guardWatermark) { // there is no position to reach
		return WALCheck{}
	}
	// An asynchronous replica may lack commits, as far as maximum_lag_on_failover allows.
	isAsyncReplica := !o.view.Synchronous && o.view.Record.LastOpened != o.self
	// But Patroni checks neither the lag nor the timeline of a node that already holds the leader key, as after a late promotion.
	missesTimeline := o.local.WAL.Timeline != 0 && o.local.WAL.Timeline < mark.Timeline
	switch {
	case o.local.Process == Primary: // there is nothing to promote
		return WALCheck{}
	case isAsyncReplica && !missesTimeline:
		return WALCheck{}
	case o.local.Process != Recovery || o.local.WAL.LSN == 0:
		return WALCheck{Refusal: "the WAL position of this node is not known yet"}
	case !o.local.WAL.Reaches(mark):
		refusal := fmt.Sprintf("this node's WAL ends at %s, but commits were acknowledged up to %s", o.local.WAL, mark)
		return WALCheck{Refusal: refusal, Behind: true}
	}
	return WALCheck{}
}

// CheckWAL compares this node's WAL with the watermark. Patroni must ask this before it rewrites the sync key for a promotion,
// because that removes the node that has all commits from the candidates. [Machine.Admit] comes too late for that.
func (m *Machine) CheckWAL(now Instant) WALCheck {
	if !m.hasView {
		return WALCheck{Refusal: "etcd has not been read yet"}
	}
	return checkWAL(m.observe(now), m.disabled)
}

// CheckWAL is [Machine.CheckWAL] at the current time.
func (g *Gate) CheckWAL() WALCheck {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.m.CheckWAL(g.cfg.Clock.Now())
}

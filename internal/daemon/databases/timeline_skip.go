package databases

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/schedule"
	"pgha/internal/base/wal"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// timelineSkip is a gap in the timeline numbers that the next promotion must leave.
type timelineSkip struct {
	current, next int
	server        int // the PID of PostgreSQL, because the launcher removes the placeholders before each start
}

// timelineSkipJob writes the placeholders of a pending skip on a replica. Its promotion would otherwise write them, while clients wait.
func (m *Manager) timelineSkipJob() schedule.Job {
	run := func(context.Context) error {
		owner := m.deps.Programs.DatabaseUser()
		walDir := filepath.Join(m.n.Config.Postgres.DataDir, "pg_wal")
		return m.pendingTimelineSkip().prepare(walDir, int(owner.UID), int(owner.GID))
	}
	return schedule.Job{Name: "prepare to skip timelines", On: func() any { return m.pendingTimelineSkip() }, Every: time.Hour, Run: run}
}

func (m *Manager) pendingTimelineSkip() timelineSkip {
	return timelineSkipFor(m.deps.Watcher.Latest(), m.n.World().View)
}

// timelineSkipFor returns the zero value unless the server streams the cluster's newest timeline. A node on an earlier one has yet to
// fetch real history files, and a placeholder would keep it from that.
func timelineSkipFor(server postgres.Probe, view patroni.ClusterView) timelineSkip {
	if !server.Streaming || server.Timeline != view.NewestTimeline() {
		return timelineSkip{}
	}
	next := view.TimelineRules().Next
	if next <= server.Timeline {
		return timelineSkip{}
	}
	return timelineSkip{current: server.Timeline, next: next, server: server.PID}
}

// prepare writes all placeholders but the first. PostgreSQL stops its search for the newest timeline at that gap, and so ignores the
// others until the promotion fills it: see reserve in assets/launcher/pgha_timeline.py.
func (s timelineSkip) prepare(walDir string, uid, gid int) error {
	for timeline := s.current + 2; timeline < s.next; timeline++ {
		path := filepath.Join(walDir, wal.HistoryName(uint32(timeline)))
		if _, err := os.Lstat(path); err == nil {
			continue
		}
		if err := fsx.WriteFile(path, []byte(wal.HistoryPlaceholder), 0o600, uid, gid); err != nil {
			return fmt.Errorf("reserve timeline %d: %w", timeline, err)
		}
	}
	return nil
}

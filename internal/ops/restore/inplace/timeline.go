package inplace

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
	"pgha/internal/node"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/message"
	"pgha/internal/pg/pgbackrest"
)

// highestTimeline returns the cluster's highest timeline ID known to this node. The promotion may have happened on another node.
func (r *replacer) highestTimeline(ctx context.Context) (highest uint32) {
	w := r.n.World()
	for _, e := range w.View.History { // each entry ends a timeline
		highest = max(highest, uint32(max(e.Timeline, 0))+1)
	}
	if c := r.state.Cached(); c != nil {
		for _, t := range c.Forks {
			highest = max(highest, t.From, t.To)
		}
		if c.Current != nil {
			highest = max(highest, c.Current.StoppedTimeline, c.Current.ReservedTimeline)
		}
	}
	data := r.n.Config.Postgres.DataDir
	if control, err := r.disk.ReadControl(ctx); err == nil { // an overwrite may be in progress
		highest = max(highest, control.Timeline)
	}
	known, _ := datadirs.ListTimelines(data) // there may be none
	return max(highest, slices.Max(append(known, 0)))
}

// timelineStatus serves [TimelineArchivedTask].
func (r *replacer) timelineStatus(ctx context.Context, _ node.None) (out TimelineStatus, err error) {
	conn, err := r.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return out, fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	var file string
	err = conn.QueryRow(ctx, "SELECT pg_walfile_name(pg_current_wal_lsn())").Scan(&file)
	_ = conn.Close(ctx)
	if err != nil {
		return out, fmt.Errorf("ask for the timeline: %w", err)
	}
	s, err := wal.ParseSegment(file)
	if err != nil {
		return out, err
	}
	out.Timeline = s.Timeline
	e, offErr := r.planner.Repository()
	if offErr != nil { // backups are off, so there is nothing to wait for
		return TimelineStatus{Timeline: s.Timeline, Archived: true}, nil
	}
	info, err := e.Info(ctx)
	if err != nil || len(info.Backups) == 0 {
		return out, message.AsRefusal(err)
	}
	for _, repo := range info.Repos { // a node's repository may still be catching up
		archive, listErr := e.Archive(ctx, repo.Number, info.Backups[len(info.Backups)-1].Archive)
		_, hasHistory := archive.Forks[s.Timeline]
		hasWAL := archive.LastFileStart(s.Timeline, wal.DefaultSegmentSize) > 0 // any segment size tells that
		if hasHistory && hasWAL {
			return TimelineStatus{Timeline: s.Timeline, Archived: true}, nil
		}
		err = cmp.Or(err, listErr)
	}
	return out, message.AsRefusal(err)
}

// decideResumable reports whether former data can be resumed. An interrupted undo may have begun a timeline there whose ID has
// since been reused, and the repository would confuse the two.
func decideResumable(stoppedOn uint32, local map[uint32]wal.Fork, stored pgbackrest.Archive) bool {
	for t, fork := range local {
		archived, isArchived := stored.Forks[t]
		if isReused := isArchived && archived != fork; isReused && t > stoppedOn {
			return false
		}
	}
	return true
}

// canResumeFormer applies [decideResumable] to data on this node.
func (r *replacer) canResumeFormer(ctx context.Context, data string, stoppedOn uint32) (bool, error) {
	all, err := datadirs.ListTimelines(data)
	if err != nil {
		return false, err
	}
	local := map[uint32]wal.Fork{}
	for _, t := range all {
		if t <= stoppedOn {
			continue
		}
		text, err := fsx.ReadFile(datadirs.HistoryFile(data, t))
		if err != nil {
			return false, fmt.Errorf("list timelines: %w", err)
		}
		local[t], err = wal.ParseFork(text)
		if err != nil {
			return false, err
		}
	}
	e, offErr := r.planner.Repository()
	if len(local) == 0 || offErr != nil {
		return true, nil
	}
	info, err := e.Info(ctx)
	if err != nil || len(info.Backups) == 0 {
		return err == nil, err
	}
	last := info.Backups[len(info.Backups)-1]
	stored, err := e.Archive(ctx, last.Repo, last.Archive)
	return decideResumable(stoppedOn, local, stored), err
}

package worker

import (
	"context"
	"math/bits"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/wal"
)

// ReadControl reads pg_control of this node's data directory. A damaged file must not block the restore that replaces it.
// The result is zero if neither that file nor WAL is left.
func (d *Disk) ReadControl(ctx context.Context) (pgdata.Control, error) {
	dir := d.n.Config.Postgres.DataDir
	control, err := d.Workspace(BesideName).Tools().ReadControl(ctx, dir)
	if err == nil || ctx.Err() != nil {
		return control, err
	}
	if inferred := inferControl(dir); inferred.Timeline != 0 {
		d.n.Log.Debug("pg_control is unreadable, so the restore takes the timeline from the WAL", "err", err)
		return inferred, nil
	}
	if !d.HasDatabase() {
		return pgdata.Control{}, nil
	}
	return control, err
}

// inferControl derives from the WAL files what a restore needs of a damaged pg_control. The result shows no clean shutdown, so
// no check assumes that the last commits are archived.
func inferControl(dataDir string) pgdata.Control {
	const sampledSegments = 4
	var size uint64
	for _, segment := range pgdata.OpenNewestSegments(dataDir, sampledSegments) {
		if info, err := segment.Stat(); err == nil {
			size = max(size, uint64(info.Size()))
		}
		_ = segment.Close()
	}
	if size < wal.MinSegmentSize || bits.OnesCount64(size) != 1 {
		size = wal.DefaultSegmentSize
	}
	return pgdata.Control{Timeline: pgdata.NewestTimeline(dataDir), SegmentSize: size, Checkpoint: "0/0"}
}

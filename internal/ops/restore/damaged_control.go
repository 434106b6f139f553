package restore

import (
	"math/bits"

	"pgha/internal/base/pgdata"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// inferControl derives from the WAL files what a restore needs of a damaged pg_control. The result shows no clean shutdown, so
// no check assumes that the last commits are archived.
func inferControl(dataDir string) pgtool.Control {
	const sampledSegments = 4
	var size uint64
	for _, segment := range pgdata.OpenNewestSegments(dataDir, sampledSegments) {
		if info, err := segment.Stat(); err == nil {
			size = max(size, uint64(info.Size()))
		}
		_ = segment.Close()
	}
	if size < 1<<20 || bits.OnesCount64(size) != 1 {
		size = pgbackrest.DefaultSegmentSize
	}
	return pgtool.Control{Timeline: uint32(pgdata.NewestTimeline(dataDir)), SegmentSize: size, Checkpoint: "0/0"}
}

package diskspace

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

const (
	// warnDelay hides short spikes.
	warnDelay = 30 * time.Second
	// A disk with ample space gets a warning only if its growth over a whole trendPeriod would fill it within warnHorizon.
	trendPeriod = time.Hour
	warnHorizon = 12 * time.Hour
	// sampleInterval is the resolution of the trend, and the least time between two searches for the largest consumer.
	sampleInterval = time.Minute
	// recentSamples is the basis of the estimate in the warning, which must follow a sudden change.
	recentSamples = 5
	// never is the time left on a disk that hardly grows.
	never = 365 * 24 * time.Hour
)

type sample struct {
	at   time.Time
	free uint64
}

// timeLeft extrapolates the growth since s.
func (s sample) timeLeft(free uint64, now time.Time) time.Duration {
	if s.free <= free {
		return never
	}
	seconds := now.Sub(s.at).Seconds() * float64(free) / float64(s.free-free)
	return time.Duration(min(seconds, never.Seconds())) * time.Second
}

// history is the recent past of one file system. Its times are monotonic.
type history struct {
	samples      []sample  // oldest first
	fillingSince time.Time // zero while there is no reason to warn
	largest      consumer
	nextSearch   time.Time
}

// observe records a measurement. It returns whether to warn, and the time until the disk is full.
func (h *history) observe(space diskuse.Space, now time.Time) (warn bool, left time.Duration) {
	if len(h.samples) == 0 || now.Sub(h.samples[len(h.samples)-1].at) >= sampleInterval {
		h.samples = append(h.samples, sample{now, space.Free})
	}
	for len(h.samples) > 1 && now.Sub(h.samples[1].at) >= trendPeriod {
		h.samples = h.samples[1:]
	}
	oldest, recent := h.samples[0], h.samples[max(0, len(h.samples)-1-recentSamples)]
	left = recent.timeLeft(space.Free, now)
	fillsSoon := now.Sub(oldest.at) >= trendPeriod && oldest.timeLeft(space.Free, now) < warnHorizon
	if !space.NeedsWarning(fillsSoon) {
		h.fillingSince, h.nextSearch = time.Time{}, time.Time{}
		return false, left
	}
	h.fillingSince = cmp.Or(h.fillingSince, now)
	return now.Sub(h.fillingSince) >= warnDelay, left
}

// checkDisks measures the node's disks and returns their warnings.
func checkDisks(n *node.Node, histories map[string]*history) (out api.Conditions) {
	for _, dir := range watchedDirs(n) {
		if histories[dir] == nil {
			histories[dir] = &history{}
		}
		h, space, now := histories[dir], diskuse.Measure(dir), time.Now()
		warn, left := h.observe(space, now)
		if !warn {
			continue
		}
		if now.After(h.nextSearch) {
			h.largest = findLargest(n.Paths, n.Config.Postgres.DataDir, dir, space)
			h.nextSearch = now.Add(max(sampleInterval, 100*time.Since(now))) // at most 1% of the time, even with millions of files
		}
		out = append(out, describe(dir, space, left, h.largest))
	}
	return out
}

func describe(dir string, space diskuse.Space, left time.Duration, largest consumer) api.Condition {
	trend := "is not growing at present"
	if left < never {
		trend = "will be full in " + api.Age(left) + " at the recent rate"
	}
	message := fmt.Sprintf("disk filling: %s has %s left of %s and %s; the largest consumer is %s (%s)",
		dir, config.FormatBytes(space.Free), config.FormatBytes(space.Total), trend, largest.name, config.FormatBytes(largest.bytes))
	return api.CodeDiskFilling.New(message, largest.remedy).About(dir)
}

// consumer is a kind of files on a disk.
type consumer struct {
	name, remedy string
	bytes        uint64
}

// findLargest returns what uses most of the file system that holds dir.
func findLargest(paths config.Paths, dataDir, dir string, space diskuse.Space) consumer {
	size := func(tops ...string) (bytes uint64) {
		for _, top := range tops {
			if diskuse.SameDisk(top, dir) {
				_ = diskuse.VisitFiles(top, func(_ string, size uint64) { bytes += size }) // the sum is only shown
			}
		}
		return bytes
	}
	tablespaces, _ := filepath.Glob(filepath.Join(dataDir, "pg_tblspc/*")) // the result is only advice
	temporary := diskuse.ListTemporary(dataDir, dir).Total()
	databases := size(filepath.Join(dataDir, "base")) + size(tablespaces...)
	all := []consumer{
		{"the databases", "enlarge the disk", databases - min(temporary, databases)},
		{"temporary files", "find their queries with pgha top", temporary},
		{"WAL", "pgha doctor shows what retains it", size(filepath.Join(dataDir, "pg_wal"))},
		{"the local backups", "enlarge the disk, or use an off-site repository: pgha backup on STORE", size(paths.Backup())},
		{"the logs", "pgha logs postgres", size(paths.Log)},
	}
	other := consumer{"files outside the database", "see pgha help full-disk", space.Total - space.Free}
	for _, c := range all {
		other.bytes -= min(c.bytes, other.bytes)
	}
	return slices.MaxFunc(append(all, other), func(a, b consumer) int { return cmp.Compare(a.bytes, b.bytes) })
}

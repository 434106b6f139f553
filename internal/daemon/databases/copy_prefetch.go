package databases

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/base/procstat"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/postgres"
)

// PostgreSQL leaves the reads of a copy to the kernel's readahead, whose requests have 128 kB by default. A cloud disk counts 256 kB
// as one operation, so at 500 IOPS a copy would get 65 of its 100 MB/s.

const (
	prefetchRequest = 256 << 10
	// prefetchDepth requests keep the disk busy. A commit waits behind them.
	prefetchDepth = 3
	// prefetchLead limits the cache that a copy over a slow network takes.
	prefetchLead     = 128 << 20
	prefetchInterval = 50 * time.Millisecond
)

var relationPath = regexp.MustCompile(`/\d+/\d+(\.\d+)?$`)

// prefetchJob reads ahead of a member's copy. It ignores errors, which only make the copy slower.
func (m *Manager) prefetchJob() schedule.Job {
	run := func(ctx context.Context) error {
		pid := m.findCopySender(ctx)
		for finished := ""; pid != 0 && poll.Sleep(ctx, prefetchInterval); {
			path, isRunning := openRelation(pid)
			if !isRunning {
				break
			}
			if path != "" && path != finished {
				prefetchFile(ctx, pid, path)
				finished = path
			}
		}
		return nil
	}
	return schedule.Job{Name: "read ahead of a copy", Long: true, While: m.sendsCopy, Every: time.Second, Run: run}
}

func (m *Manager) sendsCopy() bool {
	return slices.ContainsFunc(m.deps.Watcher.Latest().Replicas, func(r postgres.Replica) bool { return r.State == "backup" })
}

func (m *Manager) findCopySender(ctx context.Context) (pid int) {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	_ = m.n.ReadLocalPostgres(ctx, func(c *pgx.Conn) error { return c.QueryRow(ctx, postgres.CopySenderSQL).Scan(&pid) })
	return pid
}

// openRelation returns the file of a table or an index that a process has open, or "".
func openRelation(pid int) (path string, isRunning bool) {
	open, err := procstat.Descriptors(pid)
	for _, descriptor := range open {
		if relationPath.MatchString(descriptor.Target) {
			path = descriptor.Target
		}
	}
	return path, err == nil
}

// prefetchFile loads a file into the cache while the process reads it. That process uses pread, so only its counters show its position.
func prefetchFile(ctx context.Context, pid int, path string) {
	f, err := fsx.Open(path)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	first, err := procstat.ReadActivity(pid)
	if err != nil || unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) != nil {
		return
	}
	for offset := int64(0); ; {
		now, err := procstat.ReadActivity(pid)
		if current, _ := openRelation(pid); err != nil || current != path || ctx.Err() != nil {
			return
		}
		end := int64(now.Bytes-first.Bytes) + prefetchLead
		if offset >= end {
			poll.Sleep(ctx, prefetchInterval)
		}
		for ; offset < end && ctx.Err() == nil; offset += prefetchRequest {
			_ = unix.Fadvise(int(f.Fd()), offset+(prefetchDepth-1)*prefetchRequest, prefetchRequest, unix.FADV_WILLNEED)
			if _, err := f.ReadAt(make([]byte, 1), offset); err != nil { // waits for the oldest request
				return
			}
		}
	}
}

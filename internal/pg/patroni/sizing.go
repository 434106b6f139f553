package patroni

import (
	"cmp"
	"fmt"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

// formatMB returns n bytes in PostgreSQL's notation, in whole megabytes.
func formatMB(n uint64) string { return fmt.Sprintf("%dMB", n/mib) }

func clamp[T int | uint64](n, lo, hi T) T { return max(lo, min(n, hi)) }

// memory and disk return the host's size, or a default if it is unknown.
func (c Config) memory() uint64 {
	if c.MemoryBytes == 0 {
		return 2 * gib
	}
	return c.MemoryBytes
}

func (c Config) disk() uint64 {
	if c.DiskBytes == 0 {
		return 20 * gib
	}
	return c.DiskBytes
}

// maxConnections grows with memory: each connection may take tens of megabytes
// once it sorts, and beyond some hundreds a pooler serves better.
func (c Config) maxConnections() int {
	return clamp(int(c.memory()/(32*mib)), 60, 500)
}

// SharedBuffers returns the default of shared_buffers for this much memory, in bytes.
func SharedBuffers(memory uint64) uint64 { return clamp(memory/4, 64*mib, 64*gib) }

// localSizing returns the parameters that each node sets for its own size.
func (c Config) localSizing() map[string]any {
	mem, cpus := c.memory(), max(1, c.CPUs)
	leastWAL := 2 * c.WALSegmentBytes // PostgreSQL refuses to start with less
	maxWAL := max(clamp(c.disk()/20, 128*mib, 16*gib), leastWAL)
	out := map[string]any{
		"shared_buffers":       formatMB(SharedBuffers(mem)),
		"effective_cache_size": formatMB(max(mem*7/10, 128*mib)),
		// A quarter of memory if every connection sorts at once.
		"work_mem":             formatMB(clamp(mem/4/uint64(c.maxConnections()), 4*mib, 64*mib)),
		"maintenance_work_mem": formatMB(clamp(mem/16, 64*mib, 2*gib)),
		"min_wal_size":         formatMB(max(clamp(maxWAL/4, 80*mib, gib), leastWAL)),
		"max_wal_size":         formatMB(maxWAL),
		// Keeps an unreachable standby's slot from filling the disk with WAL.
		"max_slot_wal_keep_size":          formatMB(max(c.disk()/3, 128*mib)),
		"max_parallel_workers":            itoa(cpus),
		"max_parallel_workers_per_gather": itoa(clamp(cpus/2, 1, 4)),
		// The limit is per process, and a parallel query has up to five. PostgreSQL accepts less than 2 TB.
		"temp_file_limit": formatMB(clamp(cmp.Or(c.DataDiskBytes, c.disk())/10, 128*mib, 1024*gib)),
	}
	if c.PGMajor >= 18 {
		// The slot of an unreachable node is limited by size only, never by time.
		out["idle_replication_slot_timeout"] = "0"
	}
	return out
}

// sharedSizing returns the parameters that must not be lower on a standby than on its primary. They are set once, at bootstrap.
func (c Config) sharedSizing() map[string]any {
	return map[string]any{
		// pg_dump locks every table. This allows 20,000 tables with the lowest max_connections.
		"max_locks_per_transaction": "256",

		"max_connections":       itoa(c.maxConnections()),
		"max_worker_processes":  itoa(max(8, c.CPUs)),
		"max_wal_senders":       "10",
		"max_replication_slots": "10",
		// Debezium, subscriptions and the like need no restart first. It costs some
		// 2 % more WAL.
		"wal_level":     "logical",
		"hot_standby":   "on",
		"wal_log_hints": "on",
		"wal_keep_size": formatMB(clamp(c.disk()/20, 64*mib, gib)),
	}
}

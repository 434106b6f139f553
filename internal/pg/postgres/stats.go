package postgres

import "time"

// Stats holds the local PostgreSQL's statistics; its role and WAL position are in a [Probe]. Counters restart after a statistics
// reset or a crash.
type Stats struct {
	At time.Time // taken before the query

	// Connections counts client sessions by state. pgha's own count as idle.
	Connections    Connections
	ConnectionsMax int // the setting max_connections
	// LocksWaiting is how many of them wait for a lock.
	LocksWaiting int
	// Waits divides the active ones by the kind of wait.
	Waits Waits
	// OldestTransaction is the age of the oldest open client transaction, or 0.
	OldestTransaction time.Duration
	// WraparoundAge is the age of the oldest unfrozen transaction ID in any database. Near 2^31, PostgreSQL stops accepting writes.
	WraparoundAge int64

	// Commits excludes the postgres database, which pgha and Patroni query many times a second, unless it is the only database.
	Commits                uint64
	Rollbacks, Deadlocks   uint64
	BlocksRead, BlocksHit  uint64 // shared buffer misses and hits
	TempBytes              uint64 // written to temporary files
	ChecksumFailures       uint64 // 0 also without checksums
	CheckpointsTimed       uint64
	CheckpointsRequested   uint64 // by WAL growth or an explicit request
	Archived, ArchiveFails uint64 // WAL files
	// ArchiveFailing is set if the last attempt to archive a WAL file failed.
	ArchiveFailing bool

	Slots []Slot // by name
}

// Connections counts sessions by their state.
type Connections struct{ Active, Idle, IdleInTransaction, Other int }

// Waits counts active sessions by what they wait for.
type Waits struct{ CPU, Disk, Lock, Replica, Other int }

// Slot is a replication slot.
type Slot struct {
	Name   string
	Active bool // a consumer is connected
	// Retained is how much WAL it keeps from being recycled, in bytes.
	Retained uint64
	// Database and Plugin are empty for a physical slot.
	Database, Plugin string
	Temporary        bool // dropped when its session ends
	// Lost is set if WAL that the consumer needs was removed or was never on this standby. The slot is unusable; on a standby,
	// only until the consumer catches up on the primary.
	Lost bool
}

// Logical reports whether the slot is logical rather than physical.
func (s Slot) Logical() bool { return s.Plugin != "" }

// Sizes holds disk usage, which is slow to query because PostgreSQL stats every file.
type Sizes struct {
	At        time.Time // taken before the query
	WAL       uint64    // of the files in pg_wal, in bytes
	Total     uint64    // of all databases, including those not listed
	Databases []DatabaseSize
}

// DatabaseSize is the size of a database on disk.
type DatabaseSize struct {
	Name  string
	Bytes uint64
}

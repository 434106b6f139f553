package postgres

import "time"

// Stats is what the local PostgreSQL counts. What it is, and how far it has come,
// stands in a [Probe]. Counters begin anew when its statistics are reset, which a
// crash does too.
type Stats struct {
	At time.Time // before it was asked

	// Connections are the clients' sessions, by what they do. pgha's own count as
	// idle.
	Connections    Connections
	ConnectionsMax int // the setting max_connections
	// LocksWaiting is how many of them wait for a lock.
	LocksWaiting int
	// OldestTransaction is for how long the oldest transaction of a client has been
	// open; 0 when there is none.
	OldestTransaction time.Duration
	// WraparoundAge is the age of the oldest unfrozen transaction id, in the worst
	// database. Near 2^31 PostgreSQL stops to take writes.
	WraparoundAge int64

	// Commits leaves out the database postgres, in which pgha and Patroni ask many
	// times a second, unless that is the only one.
	Commits                uint64
	Rollbacks, Deadlocks   uint64
	BlocksRead, BlocksHit  uint64 // not found, and found, in shared buffers
	TempBytes              uint64 // written to temporary files
	ChecksumFailures       uint64 // 0 also without checksums
	CheckpointsTimed       uint64
	CheckpointsRequested   uint64 // by WAL that grew too fast, or by somebody
	Archived, ArchiveFails uint64 // WAL files
	// ArchiveFailing: the last try to archive a WAL file has failed.
	ArchiveFailing bool

	Slots []Slot // by name
}

// Connections counts sessions by their state.
type Connections struct{ Active, Idle, IdleInTransaction, Other int }

// Slot is a replication slot.
type Slot struct {
	Name   string
	Active bool // somebody streams from it
	// Retained is how much WAL it keeps from being recycled, in bytes.
	Retained uint64
	// Database and Plugin are a logical slot's; both are empty of a physical one.
	Database, Plugin string
	Temporary        bool // it ends with the session that made it
	// Lost: WAL that its reader needs is gone, or has never been on this standby. It
	// cannot be read from, there unless its reader catches up on the primary.
	Lost bool
}

// Logical says whether the slot is for changes of rows, not for WAL as it is.
func (s Slot) Logical() bool { return s.Plugin != "" }

// Sizes is what takes PostgreSQL longer to tell: it looks at every file.
type Sizes struct {
	At        time.Time // before it was asked
	WAL       uint64    // of the files in pg_wal, in bytes
	Databases []DatabaseSize
}

// DatabaseSize is the size of a database on disk.
type DatabaseSize struct {
	Name  string
	Bytes uint64
}

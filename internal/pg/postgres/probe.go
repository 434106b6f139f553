package postgres

import (
	"cmp"
	"log/slog"
	"time"
)

// Kind is the observed state of the local PostgreSQL.
type Kind string

const (
	// Unknown means that the state could not be determined.
	Unknown Kind = "unknown"
	// Gone is proved: there is no postmaster, and no process is left attached to
	// its shared memory.
	Gone Kind = "gone"
	// Starting means that the postmaster is running but refuses connections with 57P03: it is starting up, shutting down, or in
	// recovery and not yet consistent. Earlier sessions may still exist.
	Starting Kind = "starting"
	// Recovery means that the server reported being in recovery, so it accepts no writes.
	Recovery Kind = "recovery"
	// Primary means that the server reported not being in recovery.
	Primary Kind = "primary"
	// Hung means that the postmaster exists but has not responded for Config.HangTimeout, on the persistent connection or on new
	// connections. A primary is also Hung if processes have waited for diskStallTimeout without any WAL being flushed.
	Hung Kind = "hung"
)

// Probe is one observation of the local PostgreSQL. The slices are shared: do not modify them.
type Probe struct {
	// At is the monotonic time (Config.Now) before the query was sent. The result was true at some later time.
	At   time.Duration
	Kind Kind
	// PID and Started identify the postmaster. Started is its start time in clock ticks since boot (field 22 of /proc/PID/stat).
	// Both are 0 if no postmaster is known to be alive.
	PID     int
	Started uint64
	// Stopping is set if Kind is Starting because the server is shutting down.
	Stopping bool
	// ReadOnly is reserved and always false.
	ReadOnly bool
	// Timeline is the one being written (Primary) or received (Recovery); 0 when
	// not known.
	Timeline int
	// ReceivedLSN is the end of the WAL on a standby's disk. It is never below ReplayedLSN, the replay position. Both are in
	// bytes, set only for Recovery, and 0 if unknown.
	ReceivedLSN, ReplayedLSN uint64
	// WriteLSN is how far the primary has written WAL, in bytes; 0 when not known.
	WriteLSN uint64
	// Streaming: the standby's WAL receiver is streaming.
	Streaming bool
	// StreamedAt is At of the last probe, this or an earlier one, that found it
	// streaming; 0 if none did.
	StreamedAt time.Duration
	// SyncStandbys are the names of the standbys that the primary counts as
	// synchronous now, in order.
	SyncStandbys []string
	// StandbyNames is the effective value of synchronous_standby_names.
	StandbyNames string
	// NamesStandIn is set if that value is [StandInSetting]. The stand-in is no copy, so StandbyNames is then empty, and no other
	// field lists it.
	NamesStandIn bool
	// ConfigLoadedAt is when the server last loaded its configuration; zero if unknown.
	ConfigLoadedAt time.Time
	// Replicas are the primary's replication connections, by name.
	Replicas []Replica
	// SyncWaiting is how many of the primary's sessions wait for a synchronous
	// standby to confirm a commit.
	SyncWaiting int
	// DiskWaiting is the number of the primary's processes waiting for the WAL disk. FlushLSN is the WAL flush position, in bytes.
	DiskWaiting int
	FlushLSN    uint64
	// DiskFree and DiskTotal describe the file system of pg_wal, following a symlink, in bytes. DiskFree is the space available
	// to PostgreSQL. Both are 0 if unknown, so check DiskTotal first.
	DiskFree, DiskTotal uint64
	// Err explains why Kind is uncertain, or which query failed. It may be set even if Kind is known.
	Err string
	// LostFiles is the error of a server that runs, but has lost files without which it admits no session of pgha.
	LostFiles string
}

// Replica is one replication connection of the primary.
type Replica struct {
	Name      string // application_name, chosen by the client
	User      string // the login role
	State     string // startup, catchup, streaming, backup or stopping
	SyncState string // async, potential, sync or quorum
	LagBytes  int64  // WAL not yet flushed by the replica; -1 if unknown
	// ReplyTime is when it sent its last reply, by its own clock; zero before the
	// first. It changes with each sign of life.
	ReplyTime time.Time
}

// Config configures a Watcher.
type Config struct {
	DataDir   string
	SocketDir string // contains PostgreSQL's unix socket
	Port      uint16 // part of the socket's name
	User      string // superuser; postgres when empty
	// Interval is the time between two probes; 100 ms when 0.
	Interval time.Duration
	// NextDelay, if not nil, returns the delay until the next probe, overriding Interval. It must not call the Watcher.
	NextDelay func(Probe) time.Duration
	// Timeout bounds one probe, including connecting; 1 s when 0.
	Timeout time.Duration
	// HangTimeout is how long a server may be unresponsive before it is Hung; 15 s when 0.
	HangTimeout time.Duration
	// Now reads the monotonic clock; when nil, the time since this process started.
	Now func() time.Duration
	Log *slog.Logger // nil: nothing is logged
}

var processStart = time.Now()

func (c Config) withDefaults() Config {
	c.User = cmp.Or(c.User, "postgres")
	if c.Interval <= 0 {
		c.Interval = 100 * time.Millisecond
	}
	if c.NextDelay == nil {
		interval := c.Interval
		c.NextDelay = func(Probe) time.Duration { return interval }
	}
	if c.Timeout <= 0 {
		c.Timeout = time.Second
	}
	if c.HangTimeout <= 0 {
		c.HangTimeout = 15 * time.Second
	}
	if c.Now == nil {
		c.Now = func() time.Duration { return time.Since(processStart) }
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	c.Log = c.Log.With("component", "postgres")
	return c
}

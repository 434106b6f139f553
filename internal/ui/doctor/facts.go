package doctor

import (
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/systemd"
)

// Names of the sources of a node's facts.
const (
	srcPgha     = "pgha"
	srcFirewall = "firewall"
	srcSettings = "settings"
	srcWAL      = "etcd's disk"
	srcDisks    = "disks"
	srcMemory   = "memory"
	srcKernel   = "kernel limits"
	srcClock    = "clock"
	srcNetwork  = "network"
	srcUnit     = "systemd"
	srcPrograms = "programs"
	srcApt      = "apt"
	srcHarden   = "hardening"
	srcFiles    = "files"
	srcPostgres = "PostgreSQL"
	srcProxy    = "HAProxy"
	srcStore    = "the store of the backups"
	srcCerts    = "certificates"
)

// Facts are what a look at one node has found.
type Facts struct {
	Node string           `json:"node"`
	Role cluster.NodeRole `json:"role"`
	At   time.Time        `json:"at"`
	// Unread are the sources that could not be read, each with why.
	Unread map[string]string `json:"unread,omitempty"`

	Pgha     api.Vitals        `json:"pgha"`
	Firewall api.FirewallState `json:"firewall"`
	Settings Settings          `json:"settings"`
	WAL      WAL               `json:"wal"`
	Disks    []Disk            `json:"disks"`
	Memory   Memory            `json:"memory"`
	Kernel   Kernel            `json:"kernel"`
	Clock    Clock             `json:"clock"`
	Reached  []Reached         `json:"reached"`
	Unit     Unit              `json:"unit"`
	Programs Programs          `json:"programs"`
	Apt      Apt               `json:"apt"`
	Drift    []string          `json:"drift"` // what is no longer as pgha harden left it
	Files    Files             `json:"files"`
	Postgres Postgres          `json:"postgres"`
	Proxy    []Server          `json:"proxy"`
	Store    api.StoreLook     `json:"store"`
	Certs    []api.CertReport  `json:"certs"`
	Trusted  []api.CAReport    `json:"trusted"` // the CA that signs first
}

// Settings are how far a data node follows the cluster's settings.
type Settings struct {
	Problems  []string `json:"problems,omitempty"`
	Pending   []string `json:"pending,omitempty"` // parameters that wait for a restart
	Foreign   []string `json:"foreign,omitempty"` // parameters that somebody else has set
	HBALoaded bool     `json:"hba_loaded"`
	HBAErrors []string `json:"hba_errors,omitempty"`
	Memory    uint64   `json:"memory"` // what PostgreSQL is sized to, in bytes
}

// WAL says how fast etcd's disk makes a small write durable.
type WAL struct {
	Typical time.Duration `json:"typical"` // the median of some writes just now
	Worst   time.Duration `json:"worst"`
	Error   string        `json:"error,omitempty"` // why nothing can be written
	// Count is how many writes etcd itself has made since pgha started, and Slow how
	// many of them took longer than SlowWrite.
	Count uint64 `json:"count"`
	Slow  uint64 `json:"slow"`
}

// Disk is a file system.
type Disk struct {
	Path   string `json:"path"`
	What   string `json:"what"` // lies there
	Free   uint64 `json:"free"` // bytes
	Size   uint64 `json:"size"` // bytes
	Files  uint64 `json:"files"`
	Unused uint64 `json:"unused"` // files that may still be made; both are 0 where there is no limit
}

// Memory is the host's, in bytes.
type Memory struct {
	Total       uint64 `json:"total"`
	Available   uint64 `json:"available"`
	SwapTotal   uint64 `json:"swap_total"`
	SwapFree    uint64 `json:"swap_free"`
	Overcommit  int    `json:"overcommit"` // vm.overcommit_memory
	Committed   uint64 `json:"committed"`
	CommitLimit uint64 `json:"commit_limit"`
	HugeTotal   uint64 `json:"huge_total"` // reserved as huge pages
	HugeFree    uint64 `json:"huge_free"`
}

// Kernel are limits that a busy database meets.
type Kernel struct {
	FilesOpen      uint64 `json:"files_open"`
	FilesMax       uint64 `json:"files_max"`
	DaemonFiles    uint64 `json:"daemon_files"` // what pgha and its children may open each; 0 while it is down
	Backlog        int    `json:"backlog"`      // net.core.somaxconn
	RebootRequired bool   `json:"reboot_required"`
	// Load is how many processes ran or waited for a processor or a disk in the last
	// minute, and CPUs for how many there is room.
	Load float64 `json:"load"`
	CPUs int     `json:"cpus"`
}

// Clock says whether something keeps the host's clock right.
type Clock struct {
	Synchronised bool `json:"synchronised"`
}

// Reached is a try to reach a port of another member.
type Reached struct {
	Member string `json:"member"`
	Port   uint16 `json:"port"`
	What   string `json:"what"`
	Error  string `json:"error,omitempty"`
	// Refused says that the host answered, and that nothing listens there.
	Refused bool          `json:"refused,omitempty"`
	Trip    time.Duration `json:"trip,omitempty"` // there and back, on an open connection
	// Offset is how far the member's clock is ahead of this node's, to half a Trip;
	// Clocked says that it is known.
	Offset  time.Duration `json:"offset,omitempty"`
	Clocked bool          `json:"clocked,omitempty"`
}

// Unit is what systemd says.
type Unit struct {
	None      bool              `json:"none"` // the host has no systemd
	State     systemd.UnitState `json:"state"`
	Competing []string          `json:"competing,omitempty"` // services that run, or start at boot, and must not
	// Needrestart says that needrestart is installed and was not told to let pgha be.
	Needrestart bool `json:"needrestart,omitempty"`
	// RemovesIPC says that logind removes PostgreSQL's shared memory when the last
	// session of its user ends.
	RemovesIPC bool `json:"removes_ipc,omitempty"`
}

// Programs are the versions on disk.
type Programs struct {
	Missing  []string          `json:"missing,omitempty"`
	Unwanted []string          `json:"unwanted,omitempty"` // apt autoremove may take them
	Versions map[string]string `json:"versions,omitempty"`
	// Former is the release of Debian that PostgreSQL is of, where the host runs a later
	// one that has no updates for it.
	Former string `json:"former,omitempty"`
	// NoOldZones says that PostgreSQL does not know time zones by their old names.
	NoOldZones bool `json:"no_old_zones,omitempty"`
}

// Apt is what the host does with updates by itself.
type Apt struct {
	Unattended bool     `json:"unattended"` // it installs some
	Reboots    bool     `json:"reboots"`    // and restarts the host for them
	Free       []string `json:"free,omitempty"`
}

// Files are what the files of a node tell.
type Files struct {
	Open []string `json:"open,omitempty"` // secrets that others may read
	// ConfigChanged says that pgha.yml is not what the daemon has read, and
	// ConfigError why it could not start with it.
	ConfigChanged bool      `json:"config_changed,omitempty"`
	ConfigError   string    `json:"config_error,omitempty"`
	Aside         []string  `json:"aside,omitempty"` // old data directories
	Snapshot      time.Time `json:"snapshot,omitzero"`
}

// Postgres is what PostgreSQL says of itself.
type Postgres struct {
	Recovery       bool          `json:"recovery"`
	Connections    int           `json:"connections"`
	MaxConnections int           `json:"max_connections"` // for ordinary users
	Oldest         Transaction   `json:"oldest,omitzero"`
	Prepared       Transaction   `json:"prepared,omitzero"`
	XIDAge         int64         `json:"xid_age"` // of the worst database
	XIDDatabase    string        `json:"xid_database"`
	Slots          []Slot        `json:"slots,omitempty"`
	Standbys       []Standby     `json:"standbys,omitempty"`
	ArchiveOn      bool          `json:"archive_on"`
	Archive        string        `json:"archive,omitempty"` // the command or library
	ArchiveFailing bool          `json:"archive_failing"`
	ArchiveSilent  time.Duration `json:"archive_silent"` // since the last that went well, or since the start
	Checksums      int64         `json:"checksum_failures"`
	HBA            []HBALine     `json:"hba,omitempty"`
	RoleDrift      []string      `json:"role_drift,omitempty"`
	OldPasswords   []string      `json:"old_passwords,omitempty"` // users whose password cannot be used
}

// Transaction is one that has been open for long.
type Transaction struct {
	Age time.Duration `json:"age"`
	Who string        `json:"who"`
	PID int           `json:"pid,omitempty"`
}

// Slot is a replication slot.
type Slot struct {
	Name     string `json:"name"`
	Active   bool   `json:"active"`
	Logical  bool   `json:"logical"`
	Retained int64  `json:"retained"` // bytes of WAL that are kept for it
	Lost     bool   `json:"lost"`     // what it needs is gone
}

// Standby is a replication connection, as its primary sees it.
type Standby struct {
	Name  string `json:"name"`
	State string `json:"state"`
	Lag   int64  `json:"lag"` // bytes
}

// HBALine is a line of pg_hba.conf.
type HBALine struct {
	Line      int      `json:"line"`
	Type      string   `json:"type"`
	Databases []string `json:"databases"`
	Users     []string `json:"users"`
	Address   string   `json:"address"`
	Mask      string   `json:"mask"`
	Method    string   `json:"method"`
}

// Server is one of HAProxy's.
type Server struct {
	Backend string `json:"backend"`
	Name    string `json:"name"`
	Up      bool   `json:"up"`
	Why     string `json:"why,omitempty"`
}

// Down is what there is to see of a daemon that does not answer.
type Down struct {
	Hangs     bool   `json:"hangs"`             // it takes connections, and does not answer in time
	Removed   string `json:"removed,omitempty"` // since when the node is no member any more
	Config    string `json:"config,omitempty"`  // why its configuration cannot be read
	Taken     string `json:"taken,omitempty"`   // who has one of its ports
	LastError string `json:"last_error,omitempty"`
	Cause     string `json:"cause"`
	// Foreground says that the host has no systemd that would start it.
	Foreground bool `json:"foreground,omitempty"`
}

// Observation is everything that the checks may look at.
type Observation struct {
	At      time.Time
	Here    string // the node that was asked
	Cluster string
	Down    *Down // nil: this host's daemon answers
	Status  api.Status
	Members []cluster.Member
	Nodes   map[string]*Facts
	Silent  map[string]string // nodes that were asked and did not answer, with why
}

// data returns the roster's data nodes.
func (o *Observation) data() []cluster.Member {
	var out []cluster.Member
	for _, m := range o.Members {
		if m.Role == cluster.RoleData {
			out = append(out, m)
		}
	}
	return out
}

// status returns what the cluster knows of a member.
func (o *Observation) status(name string) (api.MemberStatus, bool) {
	for _, m := range o.Status.Members {
		if m.Name == name {
			return m, true
		}
	}
	return api.MemberStatus{}, false
}

// nodes returns the facts of all nodes that have answered, in order of their names.
func (o *Observation) nodes() []*Facts {
	var out []*Facts
	for _, name := range slices.Sorted(maps.Keys(o.Nodes)) {
		out = append(out, o.Nodes[name])
	}
	return out
}

// read tells whether any node could read a source.
func (o *Observation) read(source string) bool {
	for _, f := range o.Nodes {
		if _, missing := f.Unread[source]; !missing {
			return true
		}
	}
	return false
}

package doctor

import (
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/netpath"
	"pgha/internal/model/cluster"
	"pgha/systemd"
)

// Names of the sources of a node's facts.
const (
	srcPgha       = "pgha"
	srcFirewall   = "firewall"
	srcSettings   = "settings"
	srcWAL        = "etcd's disk"
	srcDisks      = "disks"
	srcMemory     = "memory"
	srcKernel     = "kernel limits"
	srcClock      = "clock"
	srcNetwork    = "network"
	srcUnit       = "systemd"
	srcPrograms   = "programs"
	srcApt        = "apt"
	srcUpdates    = "updates"
	srcHarden     = "hardening"
	srcFiles      = "files"
	srcPostgres   = "PostgreSQL"
	srcProxy      = "HAProxy"
	srcRepository = "the store of the backups"
	srcCerts      = "certificates"
)

// Facts are the measurements of one node.
type Facts struct {
	Node string           `json:"node"`
	Role cluster.NodeRole `json:"role"`
	At   time.Time        `json:"at"`
	// Unread maps each source that could not be read to the reason.
	Unread map[string]string `json:"unread,omitempty"`

	Pgha     api.Vitals        `json:"pgha"`
	Firewall api.FirewallState `json:"firewall"`
	Settings Settings          `json:"settings"`
	WAL      DiskLatency       `json:"wal"`
	Disks    []Disk            `json:"disks"`
	Memory   Memory            `json:"memory"`
	Kernel   Kernel            `json:"kernel"`
	Clock    Clock             `json:"clock"`
	Reached  []Probe           `json:"reached"`
	Unit     Unit              `json:"unit"`
	Programs Programs          `json:"programs"`
	Apt      Apt               `json:"apt"`
	Updates  Updates           `json:"updates,omitzero"`
	Drift    []string          `json:"drift"` // changes since pgha harden
	Files    Files             `json:"files"`
	Postgres Postgres          `json:"postgres"`
	Advice   Advice            `json:"advice,omitzero"`
	Proxy    []ProxyServer     `json:"proxy"`
	Store    api.StoreLook     `json:"store"`
	Certs    []api.CertReport  `json:"certs"`
	Trusted  []api.CAReport    `json:"trusted"` // the signing CA comes first

	TemporaryDirs []string `json:"temporary_dirs,omitempty"` // data on Azure's temporary disk

	// Paths has the state of the path to each other member's API.
	Paths map[string]netpath.State `json:"paths,omitempty"`
	// Dropping lists the services for which pgha's firewall dropped packets during the probes. It admits every member's address.
	Dropping []string `json:"dropping,omitempty"`
}

// Settings describes how far a data node has applied the cluster's settings.
type Settings struct {
	Problems  []string `json:"problems,omitempty"`
	Pending   []string `json:"pending,omitempty"` // parameters that wait for a restart
	Foreign   []string `json:"foreign,omitempty"` // parameters set outside pgha config
	HBALoaded bool     `json:"hba_loaded"`
	HBAErrors []string `json:"hba_errors,omitempty"`
	Memory    uint64   `json:"memory"` // bytes that PostgreSQL is tuned for
	// LogLanguage is the value of lc_messages.
	LogLanguage string `json:"log_language,omitempty"`
}

// DiskLatency describes the fsync latency of etcd's disk.
type DiskLatency struct {
	Typical time.Duration `json:"typical"` // median of the test writes
	Worst   time.Duration `json:"worst"`
	Error   string        `json:"error,omitempty"` // why the test writes failed
	// Count is how many writes etcd itself has made since pgha started, and Slow how
	// many of them took longer than SlowWrite.
	Count uint64 `json:"count"`
	Slow  uint64 `json:"slow"`
}

// Disk is a file system.
type Disk struct {
	Path       string `json:"path"`
	What       string `json:"what"` // contents, separated by commas
	Free       uint64 `json:"free"` // bytes
	Size       uint64 `json:"size"` // bytes
	Inodes     uint64 `json:"files"`
	FreeInodes uint64 `json:"unused"` // both counts are 0 if there is no limit
}

// Memory describes the host's memory, in bytes.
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

// Kernel holds the kernel limits and load figures that affect a busy database.
type Kernel struct {
	FilesOpen      uint64 `json:"files_open"`
	FilesMax       uint64 `json:"files_max"`
	DaemonFiles    uint64 `json:"daemon_files"` // open file limit per process; 0 if the daemon is down
	Backlog        int    `json:"backlog"`      // net.core.somaxconn
	RebootRequired bool   `json:"reboot_required"`
	// Load is the one-minute load average.
	Load float64 `json:"load"`
	CPUs int     `json:"cpus"`
}

// Clock reports whether a time service synchronizes the host's clock.
type Clock struct {
	Synchronised bool `json:"synchronised"`
}

// Probe is the result of connecting to a port of another member.
type Probe struct {
	Member string `json:"member"`
	Port   uint16 `json:"port"`
	What   string `json:"what"`
	Error  string `json:"error,omitempty"`
	// Refused is true if the host answered but the port is closed.
	Refused bool          `json:"refused,omitempty"`
	Trip    time.Duration `json:"trip,omitempty"` // round-trip time on an open connection
	// Offset is how far the member's clock is ahead of this node's, accurate to half of Trip. It is valid if Clocked is true.
	Offset  time.Duration `json:"offset,omitempty"`
	Clocked bool          `json:"clocked,omitempty"`
}

// Unit describes pgha's systemd unit and related services.
type Unit struct {
	None      bool              `json:"none"` // the host has no systemd
	State     systemd.UnitState `json:"state"`
	Competing []string          `json:"competing,omitempty"` // conflicting services that are active or enabled
	// Needrestart is true if needrestart is installed without an exception for pgha.
	Needrestart bool `json:"needrestart,omitempty"`
	// RemovesIPC is true if logind removes PostgreSQL's shared memory when the last session of its user ends.
	RemovesIPC bool `json:"removes_ipc,omitempty"`
}

// Programs describes the installed packages.
type Programs struct {
	Missing  []string          `json:"missing,omitempty"`  // or damaged
	Faults   []string          `json:"faults,omitempty"`   // what is wrong with each of them
	Held     bool              `json:"held,omitempty"`     // one of them is on hold
	Unwanted []string          `json:"unwanted,omitempty"` // apt autoremove may remove these
	Versions map[string]string `json:"versions,omitempty"`
	// Former is the Debian release that PostgreSQL came from, if the host runs a later release without updates for it.
	Former string `json:"former,omitempty"`
	// NoSource is set if none of apt's sources has the package of the running PostgreSQL version.
	NoSource bool `json:"no_source,omitempty"`
	// NoOldZones is true if the legacy time zone names are missing.
	NoOldZones bool `json:"no_old_zones,omitempty"`
}

// Apt describes the host's unattended upgrades.
type Apt struct {
	Unattended bool     `json:"unattended"` // enabled
	Reboots    bool     `json:"reboots"`    // automatic reboots are enabled
	Free       []string `json:"free,omitempty"`
	Pending    []string `json:"pending,omitempty"` // the cluster's packages that have an update
}

// Files describes the state of a node's files.
type Files struct {
	Open []string `json:"open,omitempty"` // secrets that other users can access
	// ConfigChanged is true if pgha.yml differs from the running configuration. ConfigError is the error from loading the file.
	ConfigChanged bool      `json:"config_changed,omitempty"`
	ConfigError   string    `json:"config_error,omitempty"`
	Aside         []string  `json:"aside,omitempty"` // old data directories
	Kept          []string  `json:"kept,omitempty"`  // those of them that may have data which the primary lacks
	Snapshot      time.Time `json:"snapshot,omitzero"`
}

// deletable returns the old data directories that a remedy may offer for deletion.
func (f Files) deletable() []string {
	return slices.DeleteFunc(slices.Clone(f.Aside), func(dir string) bool { return slices.Contains(f.Kept, dir) })
}

// Postgres holds the results of the queries to the local PostgreSQL. Only the doctor of version 0.5.0 and older reads the
// connections, Standbys and RoleDrift, and [Probe.Offset]; it would raise false alarms without them.
type Postgres struct {
	Recovery       bool          `json:"recovery"`
	Connections    int           `json:"connections"`
	MaxConnections int           `json:"max_connections"` // for ordinary users
	Oldest         Transaction   `json:"oldest,omitzero"`
	Blocker        Blocker       `json:"blocker,omitzero"`
	Prepared       Transaction   `json:"prepared,omitzero"`
	XIDAge         int64         `json:"xid_age"` // of the oldest database
	XIDDatabase    string        `json:"xid_database"`
	Slots          []Slot        `json:"slots,omitempty"`
	Standbys       []Standby     `json:"standbys,omitempty"`
	ArchiveOn      bool          `json:"archive_on"`
	Archive        string        `json:"archive,omitempty"` // the command or library
	ArchiveFailing bool          `json:"archive_failing"`
	ArchiveSilent  time.Duration `json:"archive_silent"` // since the last success or the statistics reset
	Checksums      int64         `json:"checksum_failures"`
	HBA            []HBALine     `json:"hba,omitempty"`
	RoleDrift      []string      `json:"role_drift,omitempty"`
	OldPasswords   []string      `json:"old_passwords,omitempty"` // users with an expired or md5 password
}

// Transaction describes an open or prepared transaction.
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
	Retained int64  `json:"retained"` // bytes of WAL
	Lost     bool   `json:"lost"`     // required WAL was removed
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

// ProxyServer is a server in an HAProxy backend.
type ProxyServer struct {
	Backend string `json:"backend"`
	Name    string `json:"name"`
	Up      bool   `json:"up"`
	Why     string `json:"why,omitempty"`
}

// Observation is the complete input of the checks.
type Observation struct {
	At         time.Time
	LocalNode  string
	Cluster    string
	Down       *DaemonFailure // nil if the local daemon answers
	Status     api.Status
	Members    []cluster.Member
	Nodes      map[string]*Facts
	NodeErrors map[string]string // why a queried node returned no facts
}

func (o *Observation) dataNodes() []cluster.Member {
	return slices.DeleteFunc(slices.Clone(o.Members), func(m cluster.Member) bool { return m.Role != cluster.RoleData })
}

func (o *Observation) memberStatus(name string) (api.MemberStatus, bool) {
	for _, m := range o.Status.Members {
		if m.Name == name {
			return m, true
		}
	}
	return api.MemberStatus{}, false
}

// sortedFacts returns the facts of all nodes that answered, sorted by name.
func (o *Observation) sortedFacts() []*Facts {
	var out []*Facts
	for _, name := range slices.Sorted(maps.Keys(o.Nodes)) {
		out = append(out, o.Nodes[name])
	}
	return out
}

// hasSource reports whether any node could read the source.
func (o *Observation) hasSource(source string) bool {
	for _, f := range o.Nodes {
		if _, missing := f.Unread[source]; !missing {
			return true
		}
	}
	return false
}

package api

import (
	"fmt"
	"net/netip"
	"time"

	"pgha/internal/model/cluster"
	"pgha/supervisor/confine"
)

// PlannedSwitchover is one that is to be carried out later, by whoever is the
// primary then; without a Target it is to move From alone.
type PlannedSwitchover struct {
	At     time.Time `json:"at"`
	Target string    `json:"target,omitempty"` // "" = the best replica
	From   string    `json:"from,omitempty"`   // the primary when it was planned
	By     string    `json:"by"`               // as root@n1
}

// String says what is planned, by whom, for when.
func (p PlannedSwitchover) String() string {
	to := "the best replica"
	if p.Target != "" {
		to = p.Target
	}
	return fmt.Sprintf("switchover to %s at %s by %s", to, p.At.UTC().Format(time.RFC3339), p.By)
}

// Health is the cluster's condition in one word; its value is the exit status
// of pgha status.
type Health int

// Conditions of a cluster.
const (
	Healthy  Health = 0 // everything runs and the loss of any one node is survivable
	Degraded Health = 1 // clients are served, but something is missing
	NoLeader Health = 2 // no primary: nobody can write
	Unknown  Health = 3 // this node cannot tell
)

// String names the condition.
func (h Health) String() string {
	return [...]string{"healthy", "degraded", "no leader", "unknown"}[h]
}

// MarshalText writes the condition's name.
func (h Health) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (h *Health) UnmarshalText(b []byte) error {
	for _, c := range []Health{Healthy, Degraded, NoLeader, Unknown} {
		if c.String() == string(b) {
			*h = c
			return nil
		}
	}
	return fmt.Errorf("decode health: %q is unknown", b)
}

// Status is what an operator needs to know of the cluster, as one node sees it.
type Status struct {
	Cluster   string         `json:"cluster"`
	ClusterID string         `json:"cluster_id"`
	SeenBy    string         `json:"seen_by"`
	At        time.Time      `json:"at"`
	Health    Health         `json:"health"`
	Promise   Promise        `json:"promise"`
	Leader    string         `json:"leader,omitempty"`
	Members   []MemberStatus `json:"members"`
	ReadWrite []string       `json:"read_write"` // host:port of every HAProxy
	ReadOnly  []string       `json:"read_only"`
	Direct    []string       `json:"direct,omitempty"` // with the setting direct_port
	Survives  bool           `json:"survives_loss_of_any_node"`
	Verdict   string         `json:"verdict"`
	ToDo      []string       `json:"to_do,omitempty"`
	Waiting   string         `json:"waiting,omitempty"` // what this node's start waits for
	Problems  []string       `json:"problems,omitempty"`
	Gate      *GateStatus    `json:"gate,omitempty"`
	Paused    bool           `json:"paused,omitempty"` // automatic failover is off
	// Conditions have unique keys. During an outage, ToDo shows only some of them.
	// Older versions send none: read them with [Status.ActiveConditions].
	Conditions Conditions `json:"conditions,omitzero"`
	// Backups are nil where there never were any.
	Backups *Backups `json:"backups,omitempty"`
	// Restoring is there while the whole cluster is put back to another state.
	Restoring *Restoring `json:"restoring,omitempty"`
	// Undo is there while the last such restore can be taken back by what it has moved aside.
	Undo *Undo `json:"undo,omitempty"`
	// Major is there while PostgreSQL's major version changes, and as long as there is a way back.
	Major *MajorUpgrade `json:"major_upgrade,omitempty"`
	// Planned is a switchover that is to come.
	Planned *PlannedSwitchover `json:"planned_switchover,omitempty"`

	// Generation counts how often the cluster was begun anew from one node, from 1.
	Generation uint64 `json:"generation,omitempty"`
	// JoinTokens is how many tokens and shared secrets would let another host in now.
	JoinTokens int `json:"join_tokens,omitempty"`
	// OnlyReadOnly is set if the cluster would be healthy without its read-only default.
	OnlyReadOnly bool `json:"-"`
}

// Promise says what happens to acknowledged commits when a node is lost.
type Promise struct {
	Mode  string `json:"mode"`  // sync or async
	Holds bool   `json:"holds"` // the mode's promise holds at this moment
	Text  string `json:"text"`
	// AtRisk says that acknowledged commits may be on one disk alone.
	AtRisk bool `json:"at_risk,omitempty"`
	// Weakened are the settings without which it would hold.
	Weakened []Danger `json:"weakened,omitempty"`
}

// MemberStatus is one member as the cluster sees it.
type MemberStatus struct {
	Name string           `json:"name"`
	Role cluster.NodeRole `json:"role"`
	Addr netip.Addr       `json:"address"`
	// API is where the member's pgha answers, and has its page: host:port.
	API string `json:"api,omitempty"`
	// PostgresPort is where the member's PostgreSQL listens, behind HAProxy.
	PostgresPort uint16 `json:"postgres_port,omitempty"`
	Reachable    bool   `json:"reachable"` // its pgha answered just now
	Postgres     string `json:"postgres"`  // primary, replica or "" for none
	State        string `json:"state"`     // Patroni's word: running, streaming, starting, stopped…
	// StartFailure is why its PostgreSQL does not start, and what to do.
	StartFailure string `json:"start_failure,omitempty"`
	// NotStreaming says that it is a replica, and gets no WAL from a primary now.
	NotStreaming bool `json:"not_streaming,omitempty"`
	// Astray is why its PostgreSQL will not follow the primary any more.
	Astray string `json:"astray,omitempty"`
	// LacksCommits says, while there is no primary, that its WAL ends before the last acknowledged commits.
	LacksCommits bool `json:"lacks_commits,omitempty"`
	// Fails is what it could not do for the databases as the primary.
	Fails []string `json:"fails,omitempty"`
	// Unseen and Silent are databases of which that is not known: see Report.
	Unseen int      `json:"unseen_databases,omitempty"`
	Silent []string `json:"silent_databases,omitempty"`
	// SystemID is the identifier of its data; "" where it does not run.
	SystemID    string    `json:"system_id,omitempty"`
	Timeline    int       `json:"timeline,omitempty"`
	LSN         uint64    `json:"lsn,omitempty"`
	LagBytes    int64     `json:"lag_bytes"`         // behind the primary; -1 unknown
	Sync        bool      `json:"sync"`              // named as synchronous standby
	Replays     string    `json:"replays,omitempty"` // why it would take over late; see PostgresReport.Replays
	NoFailover  bool      `json:"nofailover,omitempty"`
	Etcd        string    `json:"etcd"` // voter, learner or none
	EtcdLeader  bool      `json:"etcd_leader,omitempty"`
	EtcdDiffers bool      `json:"etcd_differs,omitempty"` // from a majority: it cannot be the primary
	EtcdUnsure  bool      `json:"etcd_unsure,omitempty"`  // it may differ from a majority: see EtcdReport
	EtcdAway    string    `json:"etcd_away,omitempty"`    // why its etcd takes no part, although its pgha answers
	CertExpires time.Time `json:"cert_expires,omitzero"`
	Version     string    `json:"version,omitempty"`
	Installed   string    `json:"installed,omitempty"` // the version on disk, where another one runs
	// Upgrade is a new version on trial, or the last one that has failed.
	Upgrade  *UpgradeReport `json:"upgrade,omitempty"`
	Waiting  string         `json:"waiting,omitempty"`
	Problems []string       `json:"problems,omitempty"`
	// RestartPending are the parts that packages have replaced on disk, and
	// SettingsPending says that changed settings wait for a restart of PostgreSQL.
	RestartPending  []PendingRestart `json:"restart_pending,omitempty"`
	SettingsPending bool             `json:"settings_pending,omitempty"`
	// Children are the processes that its pgha keeps running, and Certificates its own.
	Children     []ChildReport `json:"children,omitempty"`
	Certificates []CertReport  `json:"certificates,omitempty"`
	// Confinement says by child how far what runs is confined.
	Confinement map[string]confine.Level `json:"confinement,omitempty"`
	// Maintenance is set while the node is in maintenance.
	Maintenance *cluster.Maintenance `json:"maintenance,omitempty"`
	// Contact is what a data node has measured of its contact with the others.
	Contact *Contact `json:"contact,omitempty"`
	// ReplayStalledSeconds is how long a replica has replayed none of its waiting WAL. Problems has the cause.
	ReplayStalledSeconds int `json:"replay_stalled_seconds,omitempty"`
}

// Voter says whether etcd counts the member's vote.
func (m MemberStatus) Voter() bool { return m.Etcd == EtcdVoter }

// Votes says whether etcd can have the member's vote now.
func (m MemberStatus) Votes() bool { return m.Voter() && m.Reachable && m.EtcdAway == "" }

// What a member is to etcd, why its etcd is away, and what its PostgreSQL is.
const (
	EtcdVoter   = "voter"
	EtcdLearner = "learner"
	EtcdNone    = "none"

	EtcdStopped = "does not run"
	EtcdDeaf    = "hears no leader"

	Primary = "primary"
	Replica = "replica"
)

package api

import (
	"fmt"
	"net/netip"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgprogress"
	"pgha/supervisor/confine"
)

// PlannedSwitchover is a scheduled switchover, run by the node that is the primary at that time. Without a Target it applies only
// if From is still the primary.
type PlannedSwitchover struct {
	At     time.Time `json:"at"`
	Target string    `json:"target,omitempty"` // "" = the best replica
	From   string    `json:"from,omitempty"`   // the primary when it was planned
	By     string    `json:"by"`               // such as root@n1
}

// String returns the target, time and requester.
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

// Health values.
const (
	Healthy  Health = 0 // everything runs and the loss of any one node is survivable
	Degraded Health = 1 // clients are served, but there is a problem
	NoLeader Health = 2 // no primary, so no writes
	Unknown  Health = 3 // this node cannot tell
)

// String names the condition.
func (h Health) String() string {
	return [...]string{"healthy", "degraded", "no leader", "unknown"}[h]
}

// MarshalText writes the condition's name.
func (h Health) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// UnmarshalText is the inverse of MarshalText.
func (h *Health) UnmarshalText(b []byte) error {
	for _, c := range []Health{Healthy, Degraded, NoLeader, Unknown} {
		if c.String() == string(b) {
			*h = c
			return nil
		}
	}
	return fmt.Errorf("decode health: %q is unknown", b)
}

// Status is the state of the cluster as seen by one node.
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
	Direct    []string       `json:"direct,omitempty"` // if direct_port is set
	Survives  bool           `json:"survives_loss_of_any_node"`
	Verdict   string         `json:"verdict"`
	ToDo      []string       `json:"to_do,omitempty"`
	Waiting   string         `json:"waiting,omitempty"` // condition that this node's startup waits for
	Problems  []string       `json:"problems,omitempty"`
	Gate      *GateStatus    `json:"gate,omitempty"`
	Paused    bool           `json:"paused,omitempty"` // automatic failover is off
	// Conditions have unique keys. During an outage, ToDo shows only some of them.
	// Older versions send none: read them with [Status.ActiveConditions].
	Conditions Conditions `json:"conditions,omitzero"`
	// Next leads towards a healthy cluster while a member, its data or the primary is missing.
	Next NextSteps `json:"next_steps,omitempty"`
	// Floating has an entry for each address of the setting floating.
	Floating []Floating `json:"floating,omitempty"`
	// Bypass and Pooler are the settings of these names.
	Bypass bool   `json:"bypass,omitempty"`
	Pooler string `json:"pooler,omitempty"`
	// Backups is nil if the cluster never had backups.
	Backups *Backups `json:"backups,omitempty"`
	// Operations are those that the reachable members run now.
	Operations []Operation `json:"operations,omitempty"`
	// Restoring is set during an in-place restore.
	Restoring *Restoring `json:"restoring,omitempty"`
	// Undo is set while the last restore can be reverted from the data that it moved aside.
	Undo *Undo `json:"undo,omitempty"`
	// Major is set during a major version upgrade and while it can be rolled back.
	Major *MajorUpgrade `json:"major_upgrade,omitempty"`
	// Planned is the scheduled switchover, if any.
	Planned *PlannedSwitchover `json:"planned_switchover,omitempty"`
	// Updates has the next maintenance window and the latest rolling update or reboot.
	Updates Updates `json:"updates,omitzero"`
	// Checklist is nil in older versions, in a test copy, and while this node lacks the facts.
	Checklist Checklist `json:"checklist,omitempty"`
	// PassedDrills are the last five, oldest first.
	PassedDrills []PassedDrill `json:"passed_drills,omitempty"`

	// Generation starts at 1 and increases each time the cluster is recovered from a single node.
	Generation uint64 `json:"generation,omitempty"`
	// Detached marks a test copy that has the name and the ID of its original.
	Detached bool `json:"detached,omitempty"`
	// ActiveSite is set in a cluster with several sites.
	ActiveSite string `json:"active_site,omitempty"`
	// JoinTokens counts the valid join tokens and shared secrets.
	JoinTokens int `json:"join_tokens,omitempty"`
	// OnlyReadOnly is set if the cluster would be healthy without its read-only default.
	OnlyReadOnly bool `json:"-"`
	// Findings affect no other field, and thus no decision, until [Status.WithFindings] moves them to Conditions.
	Findings Conditions `json:"-"`
}

// Promise is the durability guarantee for acknowledged commits when a node is lost.
type Promise struct {
	Mode  string `json:"mode"`  // sync or async
	Holds bool   `json:"holds"` // the mode's guarantee currently holds
	Text  string `json:"text"`
	// AtRisk is set if acknowledged commits may be on only one disk.
	AtRisk bool `json:"at_risk,omitempty"`
	// Weakened lists the settings that break the guarantee.
	Weakened []Danger `json:"weakened,omitempty"`
}

// MemberStatus is one member as the cluster sees it.
type MemberStatus struct {
	Name string           `json:"name"`
	Role cluster.NodeRole `json:"role"`
	Addr netip.Addr       `json:"address"`
	// Site is set in a cluster with several sites. Remote means that the site keeps the member from becoming the primary.
	Site   string `json:"site,omitempty"`
	Remote bool   `json:"remote,omitempty"`
	// RecoveryPoint is set for a remote replica; see [Report].
	RecoveryPoint time.Time `json:"recovery_point,omitzero"`
	// API is the host:port of the member's API and web page.
	API string `json:"api,omitempty"`
	// PostgresPort is where the member's PostgreSQL listens, behind HAProxy.
	PostgresPort uint16 `json:"postgres_port,omitempty"`
	Reachable    bool   `json:"reachable"` // its daemon just responded
	Postgres     string `json:"postgres"`  // primary, replica or "" for none
	State        string `json:"state"`     // Patroni's state: running, streaming, starting, stopped…
	// Usage is zero for a witness and an unreachable node.
	Usage Usage `json:"usage,omitzero"`
	// StartFailure is PostgreSQL's startup error, with a remedy.
	StartFailure string `json:"start_failure,omitempty"`
	// StartCommand, if set, is the end of StartFailure: a command for this node that removes the cause.
	StartCommand string `json:"start_command,omitempty"`
	// NotStreaming is set on a replica that receives no WAL from a primary.
	NotStreaming bool `json:"not_streaming,omitempty"`
	// StreamError is the recent error of such a replica's WAL receiver.
	StreamError string `json:"stream_error,omitempty"`
	// Ahead means that the replica has replayed WAL which the primary has lost.
	Ahead bool `json:"ahead,omitempty"`
	// Astray explains why the replica can no longer follow the primary.
	Astray string `json:"astray,omitempty"`
	// LacksCommits is set if there is no primary and the member's WAL ends before the last acknowledged commits.
	LacksCommits bool `json:"lacks_commits,omitempty"`
	// WALGrows is set if there is no primary and the member still receives or replays WAL.
	WALGrows bool `json:"wal_grows,omitempty"`
	// Fails lists the database functionality that would fail if the member were the primary.
	Fails []string `json:"fails,omitempty"`
	// Unseen and Silent cover the databases whose dependencies are unknown; see [Report].
	Unseen int      `json:"unseen_databases,omitempty"`
	Silent []string `json:"silent_databases,omitempty"`
	// SystemID is the database system identifier; "" if PostgreSQL is not running.
	SystemID    string    `json:"system_id,omitempty"`
	Timeline    int       `json:"timeline,omitempty"`
	LSN         uint64    `json:"lsn,omitempty"`
	LagBytes    int64     `json:"lag_bytes"`         // WAL not yet received; -1 unknown
	Sync        bool      `json:"sync"`              // named as synchronous standby
	Replays     string    `json:"replays,omitempty"` // why a promotion would be slow; see PostgresReport.Replays
	NoFailover  bool      `json:"nofailover,omitempty"`
	Etcd        string    `json:"etcd"` // voter, learner or none
	EtcdLeader  bool      `json:"etcd_leader,omitempty"`
	EtcdDiffers bool      `json:"etcd_differs,omitempty"` // diverged from a quorum, so it cannot be the primary
	EtcdUnsure  bool      `json:"etcd_unsure,omitempty"`  // may have diverged; see EtcdReport
	EtcdAway    string    `json:"etcd_away,omitempty"`    // why its etcd is unavailable although its daemon responds
	CertExpires time.Time `json:"cert_expires,omitzero"`
	Version     string    `json:"version,omitempty"`
	Installed   string    `json:"installed,omitempty"` // version on disk, if it differs from Version
	// Upgrade is the version on trial, or the last version that failed.
	Upgrade  *UpgradeReport `json:"upgrade,omitempty"`
	Waiting  string         `json:"waiting,omitempty"`
	Problems []string       `json:"problems,omitempty"`
	// RestartPending lists the components whose files a package upgrade has replaced. SettingsPending is set if changed settings
	// need a PostgreSQL restart.
	RestartPending  []PendingRestart `json:"restart_pending,omitempty"`
	SettingsPending bool             `json:"settings_pending,omitempty"`
	// Children are the member's supervised processes.
	Children     []ChildReport `json:"children,omitempty"`
	Certificates []CertReport  `json:"certificates,omitempty"`
	// Confinement maps each running child to its sandbox level.
	Confinement map[string]confine.Level `json:"confinement,omitempty"`
	// Maintenance is set while the node is in maintenance.
	Maintenance *cluster.Maintenance `json:"maintenance,omitempty"`
	// Contact holds a data node's heartbeat gaps.
	Contact *Contact `json:"contact,omitempty"`
	// UnreplayedBytes is the WAL that a replica has received and not replayed. See [MemberStatus.ReplayLag].
	UnreplayedBytes int64 `json:"unreplayed_bytes,omitempty"`
	// ReplayStalledSeconds is how long a replica has replayed none of its waiting WAL. Problems has the cause.
	ReplayStalledSeconds int `json:"replay_stalled_seconds,omitempty"`
	// HostEvent is the most urgent maintenance notice for the host, if any.
	HostEvent *HostEvent `json:"host_event,omitempty"`
	// Claims declare what the member's copies and backups need.
	Claims []Claim `json:"claims,omitempty"`
	// Data has the last verification and the known damage of a data node, also while the node is down.
	Data DataState `json:"data,omitzero"`
	// OutOfService, DataDir, Repository and Recovery are those of the member's [Report].
	OutOfService Code           `json:"out_of_service,omitempty"`
	DataDir      DataDir        `json:"data_dir,omitzero"`
	Repository   Repository     `json:"repository,omitzero"`
	Recovery     RecoverySource `json:"recovery,omitzero"`
	// SeenRepository is the last Repository that a member which does not answer has reported during this outage.
	SeenRepository Repository `json:"seen_repository,omitzero"`
	// Work is that of [PostgresReport].
	Work pgprogress.Work `json:"work,omitzero"`
	// PathFault is set if the member is not reachable although its daemon runs. It has the cause, or else the evidence.
	PathFault string `json:"path_fault,omitempty"`
}

// LargePacketsLost describes a path that carries only small packets.
const LargePacketsLost = "large packets are lost in an MTU black hole"

// DescribePathFault says that the member runs, and that the node from cannot reach it.
func (m MemberStatus) DescribePathFault(from string) string {
	return "pgha runs on " + m.Name + ", but " + from + " cannot reach it" + Paren(m.PathFault)
}

// DescribeStopped says that the member's PostgreSQL does not run.
func (m MemberStatus) DescribeStopped() string {
	return "PostgreSQL is not running on " + m.Name + Paren(m.State)
}

// Voter reports whether the member is an etcd voter.
func (m MemberStatus) Voter() bool { return m.Etcd == EtcdVoter }

// Votes reports whether the member is a voter and can currently vote.
func (m MemberStatus) Votes() bool { return m.Voter() && m.Reachable && m.EtcdAway == "" }

// Values of the Etcd, EtcdAway and Postgres fields of [MemberStatus].
const (
	EtcdVoter   = "voter"
	EtcdLearner = "learner"
	EtcdNone    = "none"

	EtcdStopped = "does not run"
	EtcdDeaf    = "hears no leader"

	Primary = "primary"
	Replica = "replica"
)

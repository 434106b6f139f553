package api

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgprogress"
	"pgha/internal/pg/postgres"
	"pgha/supervisor/confine"
)

// Evidence holds the observed durability settings and faults of a node's PostgreSQL.
type Evidence struct {
	// Looked is set once the server has been inspected since it started.
	Looked bool `json:"looked"`
	// Standbys is the effective synchronous_standby_names.
	Standbys string `json:"standbys,omitempty"`
	// Dangers are settings that weaken pgha's guarantees.
	Dangers []Danger `json:"dangers,omitempty"`
	// TakenBack are settings that pgha reverted in the last hour.
	TakenBack []TakenBack `json:"taken_back,omitempty"`
	// ReadOnlyDatabases have default_transaction_read_only on. Only the primary lists them.
	ReadOnlyDatabases []string `json:"read_only_databases,omitempty"`
	// InvalidDatabases remain from an interrupted DROP DATABASE. Only the primary lists them.
	InvalidDatabases []string `json:"invalid_databases,omitempty"`
	// ReplayStalledSeconds is 0 unless the node reports [CodeReplayStalled].
	ReplayStalledSeconds int `json:"replay_stalled_seconds,omitempty"`
}

// Tells reports whether problem is the text of an entry in Dangers or TakenBack.
func (e *Evidence) Tells(problem string) bool {
	return e != nil && (slices.ContainsFunc(e.Dangers, func(d Danger) bool { return d.String() == problem }) ||
		slices.ContainsFunc(e.TakenBack, func(t TakenBack) bool { return t.String() == problem }))
}

// Danger is a setting that breaks a guarantee or an assumption of pgha.
type Danger struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Whose is the setting's scope, such as "role batch"; "" for all sessions.
	Whose string `json:"whose,omitempty"`
	Harm  string `json:"harm"` // the consequence
	// Commits is set if the setting can lose acknowledged commits.
	Commits bool   `json:"commits,omitempty"`
	Command string `json:"command"` // command that fixes it
}

// Short returns the setting and its scope.
func (d Danger) Short() string {
	if d.Whose != "" {
		return fmt.Sprintf("%s=%s for %s", d.Name, d.Value, d.Whose)
	}
	return d.Name + "=" + d.Value
}

// String returns the setting, its consequence and the remedy.
func (d Danger) String() string { return fmt.Sprintf("%s: %s: %s", d.Short(), d.Harm, d.Command) }

// TakenBack is an ALTER SYSTEM setting that pgha has reverted.
type TakenBack struct {
	Name  string    `json:"name"`
	Value string    `json:"value"`
	Why   string    `json:"why"`
	At    time.Time `json:"at"`
}

// String describes the reverted setting and the reason.
func (t TakenBack) String() string {
	return fmt.Sprintf("ALTER SYSTEM had set %s to '%s', and pgha reverted it: %s", t.Name, strings.Trim(t.Value, `"`), t.Why)
}

// Report returns this node's report.
func (l *Local) Report(ctx context.Context) (Report, error) {
	return fetch[Report](ctx, l, http.MethodGet, PathNode, nil)
}

// Names of the components installed from packages, as shown by status and upgrade.
const (
	PartPostgres = "postgresql"
	PartPatroni  = "patroni"
	PartHAProxy  = "haproxy"
	PartPooler   = "pgbouncer" // if enabled
)

// PendingRestart is a running component that differs from its files on disk.
type PendingRestart struct {
	Part   string `json:"part"`
	Reason string `json:"reason"`
}

// PathNode is the endpoint for a node's report.
const PathNode = "/v1/node"

// Report is a node's view of itself. Peers poll it, and [Status] is built from the reports of all members.
type Report struct {
	// RecoveryPoint is set on a remote replica: it has every commit that the primary acknowledged before this time.
	RecoveryPoint time.Time `json:"recovery_point,omitzero"`
	// Generation is the generation that the node has joined. Version 0.3.0 does not send it.
	Generation cluster.GenerationRef `json:"generation,omitzero"`
	// StatedAddr is the node's address according to its own configuration. Only versions that sign the settings send it.
	StatedAddr netip.Addr `json:"stated_addr,omitzero"`

	Name    string           `json:"name"`
	Role    cluster.NodeRole `json:"role"`
	Version string           `json:"version"`
	// Installed is the version of the binary on disk, if it differs from Version.
	Installed string    `json:"installed,omitempty"`
	PID       int       `json:"pid"` // of the daemon
	At        time.Time `json:"at"`
	Started   time.Time `json:"started"` // when this process began running the current binary
	// ClockOffset is a lower bound on how far the node's clock is ahead of the requester's. The requester sets it.
	ClockOffset time.Duration  `json:"-"`
	Upgrade     *UpgradeReport `json:"upgrade,omitempty"`
	Waiting     string         `json:"waiting,omitempty"`
	Problems    []string       `json:"problems,omitempty"`
	Etcd        EtcdReport     `json:"etcd"`
	Postgres    PostgresReport `json:"postgres,omitzero"`
	Children    []ChildReport  `json:"children,omitempty"`
	Certs       []CertReport   `json:"certificates"`
	Trusted     []CAReport     `json:"trusted_cas,omitempty"` // signing CA first
	// Conditions are the source of Problems. Older versions send none: read them with [Report.ActiveConditions].
	Conditions Conditions `json:"conditions,omitempty"`
	// Findings are the conditions of [ClassApplication]. In Conditions, an older version would take them for faults of the node.
	Findings Conditions `json:"findings,omitempty"`
	// Floating is zero unless a floating address fits this data node.
	Floating FloatingReport `json:"floating,omitzero"`
	// TakenPorts lists ports held by other processes, which keep a component from starting.
	TakenPorts []string `json:"taken_ports,omitempty"`
	// Unconfirmed describes the node's outstanding rotation work, if any.
	Unconfirmed string      `json:"unconfirmed,omitempty"`
	Gate        *GateReport `json:"gate,omitempty"`    // data nodes only
	Contact     *Contact    `json:"contact,omitempty"` // heartbeat gaps; data nodes only
	// RestartPending lists the components whose files a package upgrade has replaced.
	RestartPending []PendingRestart `json:"restart_pending,omitempty"`
	// Lacks lists the database dependencies missing on this host. Packages names the packages that provide the libraries and
	// extensions in use.
	Lacks    []Lack            `json:"lacks,omitempty"`
	Packages map[string]string `json:"packages,omitempty"`
	// Unseen counts the databases whose dependencies are not known yet. Silent lists the databases that did not respond to the scan.
	Unseen int      `json:"unseen_databases,omitempty"`
	Silent []string `json:"silent_databases,omitempty"`
	// Unlogged describes the unlogged tables, which a change of primary empties.
	Unlogged postgres.UnloggedTables `json:"unlogged,omitzero"`
	// Operations are those that the node runs now.
	Operations []Operation `json:"operations,omitempty"`
	// HostEvent is the most urgent maintenance notice for the host, if any.
	HostEvent *HostEvent `json:"host_event,omitempty"`
	// Claims declare what the node's copies and backups need.
	Claims []Claim `json:"claims,omitempty"`
	// Notifies is set on a data node that has a notification target.
	Notifies bool `json:"notifies,omitempty"`
	// OutOfService is set on a node that neither votes nor serves until an operator acts. It is the code of the cause.
	OutOfService Code `json:"out_of_service,omitempty"`
	// ReplicasAhead lists the replicas that have replayed WAL which this primary has lost.
	ReplicasAhead []string `json:"replicas_ahead,omitempty"`
	// Damage names the known damage of the node's data, for members that cannot read it from etcd.
	Damage string `json:"damage,omitempty"`
	// DataDir and Repository are the node's two copies of the data.
	DataDir    DataDir    `json:"data_dir,omitzero"`
	Repository Repository `json:"repository,omitzero"`
	// SeenRepositories has the last Repository that each other member has reported during this outage.
	SeenRepositories map[string]Repository `json:"seen_repositories,omitempty"`
	// Recovery is set on a data node that has no quorum or is out of service, once the node has examined itself.
	Recovery RecoverySource `json:"recovery,omitzero"`
	// Reaches lists the members that have answered this node steadily. To the others, it shows that a silent member runs.
	Reaches []string `json:"reaches,omitempty"`
	// UntestedPatroni is the installed version of Patroni, if it is newer than those that the node's pgha was tested with.
	UntestedPatroni string `json:"untested_patroni,omitempty"`
}

// PartEtcdData prefixes the problem of a node whose etcd data has diverged.
const PartEtcdData = "etcd data"

// EtcdReport is the state of a node's etcd member. Indexes are raft's.
type EtcdReport struct {
	State     string `json:"state"` // "running", or the problem
	MemberID  uint64 `json:"member_id,string"`
	HasLeader bool   `json:"has_leader"`
	IsLeader  bool   `json:"is_leader"`
	Learner   bool   `json:"learner"`
	Applied   uint64 `json:"applied"`
	Committed uint64 `json:"committed"`
	DBSize    int64  `json:"db_size"` // bytes
	// Refused counts the unauthorized connections and requests since etcd started.
	Refused uint64 `json:"refused,omitempty"`
	// Differs is set if the member's data differs from a quorum's.
	Differs bool `json:"differs,omitempty"`
	// Unsure is set if, since startup, the member differs from the reachable members while others are unreachable. PostgreSQL is
	// then not promoted automatically on this node.
	Unsure bool `json:"unsure,omitempty"`
	// LedAt is when the member was last known to have a leader. The requester sets it.
	LedAt time.Time `json:"-"`
}

// MuchUnreplayed is the replay backlog, in bytes, above which a promotion takes much longer.
const MuchUnreplayed = 1 << 30

// slowReplaySeconds is the replay time from which a failover counts as slow.
const slowReplaySeconds = 10

// Replays explains why WAL replay would delay the promotion of a replica that has received all WAL, and gives a remedy. It
// returns "" if there is no delay. Operations refuse for this reason, so it omits replay that is merely slow: they wait for that.
func (r PostgresReport) Replays(node string) string {
	r.ReplaySeconds = 0
	return strings.Join(r.ReplayBacklog(node).Lines(), "")
}

// ReplayBacklog returns a condition if unreplayed WAL would delay the replica's promotion.
func (r PostgresReport) ReplayBacklog(node string) Conditions {
	switch {
	case r.ReplayPaused:
		return Conditions{CodeReplayBehind.New("PostgreSQL receives WAL, but replay is paused",
			"pgha psql --node "+node+" -c 'SELECT pg_wal_replay_resume()'")}
	case r.ReplaySeconds >= slowReplaySeconds && r.Unreplayed > 0:
		message := fmt.Sprintf("PostgreSQL has yet to replay %s of WAL, which would delay a failover to this replica by about %s",
			LagText(int64(r.Unreplayed)), time.Duration(r.ReplaySeconds)*time.Second)
		return Conditions{CodeReplayBehind.New(message, "wait, write less, or give this node a faster disk or more memory")}
	case r.Unreplayed > MuchUnreplayed:
		message := "PostgreSQL has yet to replay " + LagText(int64(r.Unreplayed)) + " of WAL, which would delay a failover to this replica"
		return Conditions{CodeReplayBehind.New(message, "wait, or cancel its long-running queries")}
	}
	return nil
}

// PostgresReport is the state of a node's PostgreSQL, as reported by Patroni.
type PostgresReport struct {
	State          string `json:"state"`
	Role           string `json:"role"` // primary, replica, or "" while it does not run
	Timeline       int    `json:"timeline"`
	LSN            uint64 `json:"lsn"` // written by a primary, received by a replica
	PendingRestart bool   `json:"pending_restart"`
	// Unreplayed is a replica's replay backlog in bytes. After a promotion, writes wait until it is replayed.
	Unreplayed   uint64 `json:"unreplayed,omitempty"`
	ReplayPaused bool   `json:"replay_paused,omitempty"`
	// ReplaySeconds estimates the time for Unreplayed. It is 0 while replay keeps pace, and from version 0.5.0.
	ReplaySeconds int `json:"replay_seconds,omitempty"`
	// SystemID is the database system identifier; "" if PostgreSQL is not running.
	SystemID   string `json:"system_id,omitempty"`
	Postmaster int    `json:"postmaster,omitempty"` // PID
	// Confinement is the postmaster's sandbox state. It is inherited from the Patroni that started it, which may have exited since.
	Confinement *confine.State `json:"confinement,omitempty"`
	// DiskFree and DiskTotal describe the WAL file system, in bytes; 0 if unknown.
	DiskFree  uint64 `json:"disk_free,omitempty"`
	DiskTotal uint64 `json:"disk_total,omitempty"`
	// Usage is zero from a pgha version that does not collect it.
	Usage Usage `json:"usage,omitzero"`
	// Archive is the primary's archiving progress, if backups are on.
	Archive *ArchiveReport `json:"archive,omitempty"`
	// Failure is PostgreSQL's startup error, with a remedy.
	Failure string `json:"failure,omitempty"`
	// FailureCommand, if set, is the end of Failure: a command for this node that removes the cause.
	FailureCommand string `json:"failure_command,omitempty"`
	// NotStreaming is set on a replica that receives no WAL from a primary.
	NotStreaming bool `json:"not_streaming,omitempty"`
	// StreamError is the recent error of such a replica's WAL receiver.
	StreamError string `json:"stream_error,omitempty"`
	// Astray is PostgreSQL's reason why the replica can no longer follow the primary.
	Astray string `json:"astray,omitempty"`
	// Work is a recovery, a shutdown, a transfer, or a checkpoint that a session waits for.
	Work pgprogress.Work `json:"work,omitzero"`
	// Evidence is nil from a pgha version that does not collect it.
	Evidence *Evidence `json:"evidence,omitempty"`
}

// ChildReport is the state of a supervised process.
type ChildReport struct {
	Name     string    `json:"name"`
	State    string    `json:"state"`
	Reason   string    `json:"reason,omitempty"`
	PID      int       `json:"pid,omitempty"`
	Since    time.Time `json:"since"`
	Restarts int       `json:"restarts"`
	Adopted  bool      `json:"adopted"`
	// Confinement is the sandbox state of the running child.
	Confinement *confine.State `json:"confinement,omitempty"`
}

// Lack is a database dependency that is missing on this host.
type Lack struct {
	Kind  postgres.DependencyKind `json:"kind"`
	What  string                  `json:"what"`            // such as "locale de_DE.utf8"
	Text  string                  `json:"text"`            // the risk
	Mend  string                  `json:"mend"`            // commands that fix it
	Fails string                  `json:"fails,omitempty"` // functionality that would fail if this node were the primary
}

// UpgradeReport describes the pgha version on trial on a node, or the last version that failed there.
type UpgradeReport struct {
	ID      string    `json:"id"`
	Version string    `json:"version"`
	From    string    `json:"from"` // previous version
	Started time.Time `json:"started"`
	// Failed is the cause of the failure; "" during the trial.
	Failed string `json:"failed,omitempty"`
}

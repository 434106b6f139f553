package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
	"pgha/supervisor/confine"
)

// Evidence is what a node's PostgreSQL does with acknowledged commits.
type Evidence struct {
	// Looked says that it was looked at since it has started.
	Looked bool `json:"looked"`
	// Standbys is synchronous_standby_names as it is in force.
	Standbys string `json:"standbys,omitempty"`
	// Dangers are settings under which less is safe than pgha promises.
	Dangers []Danger `json:"dangers,omitempty"`
	// TakenBack are settings that pgha has taken back in the last hour.
	TakenBack []TakenBack `json:"taken_back,omitempty"`
	// ReadOnlyDatabases have default_transaction_read_only on. Only the primary lists them.
	ReadOnlyDatabases []string `json:"read_only_databases,omitempty"`
	// ReplayStalledSeconds is 0 unless the node reports [CodeReplayStalled].
	ReplayStalledSeconds int `json:"replay_stalled_seconds,omitempty"`
}

// Tells says whether a problem of the node's is one that this has, too.
func (e *Evidence) Tells(problem string) bool {
	return e != nil && (slices.ContainsFunc(e.Dangers, func(d Danger) bool { return d.String() == problem }) ||
		slices.ContainsFunc(e.TakenBack, func(t TakenBack) bool { return t.String() == problem }))
}

// Danger is a setting that breaks a promise, or something that pgha relies on.
type Danger struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Whose says for whose sessions it holds, as in "role batch"; "" for all.
	Whose string `json:"whose,omitempty"`
	Harm  string `json:"harm"` // what it does
	// Commits says that acknowledged commits may be lost by it.
	Commits bool   `json:"commits,omitempty"`
	Command string `json:"command"` // mends it
}

// Short names the setting and whose it is.
func (d Danger) Short() string {
	if d.Whose != "" {
		return fmt.Sprintf("%s=%s of %s", d.Name, d.Value, d.Whose)
	}
	return d.Name + "=" + d.Value
}

// String says what it does, and what to do.
func (d Danger) String() string { return fmt.Sprintf("%s: %s: %s", d.Short(), d.Harm, d.Command) }

// TakenBack is a setting that ALTER SYSTEM had made, and that pgha has taken back.
type TakenBack struct {
	Name  string    `json:"name"`
	Value string    `json:"value"`
	Why   string    `json:"why"`
	At    time.Time `json:"at"`
}

// String says what has happened.
func (t TakenBack) String() string {
	return fmt.Sprintf("ALTER SYSTEM had set %s to '%s', and pgha has taken it back: %s", t.Name, strings.Trim(t.Value, `"`), t.Why)
}

// Report returns what this node knows of itself.
func (l *Local) Report(ctx context.Context) (Report, error) {
	var r Report
	return r, l.Call(ctx, http.MethodGet, PathNode, nil, &r)
}

// Parts of a node that come in packages, as status and upgrade name them.
const (
	PartPostgres = "postgresql"
	PartPatroni  = "patroni"
	PartHAProxy  = "haproxy"
	PartPooler   = "pgbouncer" // where it is switched on
)

// PendingRestart is a part that runs as something else than what is on disk.
type PendingRestart struct {
	Part   string `json:"part"`
	Reason string `json:"reason"`
}

// PathNode answers with a node's report.
const PathNode = "/v1/node"

// Report is what a node knows of itself. Peers ask for it; status is made of
// the reports of all members.
type Report struct {
	Name    string           `json:"name"`
	Role    cluster.NodeRole `json:"role"`
	Version string           `json:"version"`
	// Installed is the version of the program on disk where another one runs.
	Installed string    `json:"installed,omitempty"`
	PID       int       `json:"pid"` // of the daemon
	At        time.Time `json:"at"`
	Started   time.Time `json:"started"` // of the daemon's program, in this process
	// ClockOffset is how far its clock is ahead of that of the node which has asked, at
	// least. Who asks notes it.
	ClockOffset time.Duration  `json:"-"`
	Upgrade     *UpgradeReport `json:"upgrade,omitempty"`
	Waiting     string         `json:"waiting,omitempty"`
	Problems    []string       `json:"problems,omitempty"`
	Etcd        EtcdReport     `json:"etcd"`
	Postgres    PostgresReport `json:"postgres,omitzero"`
	Children    []ChildReport  `json:"children,omitempty"`
	Certs       []CertReport   `json:"certificates"`
	Trusted     []CAReport     `json:"trusted_cas,omitempty"` // the one that signs first
	// Conditions are the source of Problems. Older versions send none: read them with [Report.ActiveConditions].
	Conditions Conditions `json:"conditions,omitempty"`
	// TakenPorts says which ports of this node others hold, so that a part of it
	// cannot start.
	TakenPorts []string `json:"taken_ports,omitempty"`
	// Unconfirmed is what the node still has to do for a rotation; "" for nothing.
	Unconfirmed string      `json:"unconfirmed,omitempty"`
	Gate        *GateReport `json:"gate,omitempty"`    // of a data node
	Contact     *Contact    `json:"contact,omitempty"` // the same
	// RestartPending are the parts that packages have replaced on disk.
	RestartPending []PendingRestart `json:"restart_pending,omitempty"`
	// Lacks is what databases need and its host does not have, and Packages are those
	// in which it has libraries and extensions that they use.
	Lacks    []Lack            `json:"lacks,omitempty"`
	Packages map[string]string `json:"packages,omitempty"`
	// Unseen is of how many databases it is not known yet what they need, and Silent are
	// those that have not answered when somebody looked.
	Unseen int      `json:"unseen_databases,omitempty"`
	Silent []string `json:"silent_databases,omitempty"`
	// Unlogged are the tables that a change of the primary empties.
	Unlogged postgres.Unlogged `json:"unlogged,omitzero"`
}

// PartEtcdData begins the problem of a node whose etcd member differs from others.
const PartEtcdData = "etcd data"

// EtcdReport is the state of a node's etcd member. Indexes are raft's.
type EtcdReport struct {
	State     string `json:"state"` // "running", or what is wrong
	MemberID  uint64 `json:"member_id,string"`
	HasLeader bool   `json:"has_leader"`
	IsLeader  bool   `json:"is_leader"`
	Learner   bool   `json:"learner"`
	Applied   uint64 `json:"applied"`
	Committed uint64 `json:"committed"`
	DBSize    int64  `json:"db_size"` // bytes
	// Refused counts connections and requests that etcd has turned away for whose
	// they were, since it started.
	Refused uint64 `json:"refused,omitempty"`
	// Differs says that it holds other data than a majority of the members.
	Differs bool `json:"differs,omitempty"`
	// Unsure says that since its start it differs from those that are there, while
	// others are away: PostgreSQL is not promoted on this node by itself.
	Unsure bool `json:"unsure,omitempty"`
	// LedAt is when it was last known to have a leader. Who asks notes it.
	LedAt time.Time `json:"-"`
}

// MuchUnreplayed is from how many bytes on a takeover would take much longer.
const MuchUnreplayed = 1 << 30

// Replays says what keeps a replica from taking over at once although it has received
// everything, and what to do about it; "" when nothing does.
func (r PostgresReport) Replays(node string) string {
	return strings.Join(r.ReplayBacklog(node).Lines(), "")
}

// ReplayBacklog returns a condition if unreplayed WAL would delay the replica's promotion.
func (r PostgresReport) ReplayBacklog(node string) Conditions {
	switch {
	case r.ReplayPaused:
		return Conditions{CodeReplayBehind.New("PostgreSQL receives changes and does not replay them, as that is paused",
			"pgha psql --node "+node+" -c 'SELECT pg_wal_replay_resume()'")}
	case r.Unreplayed > MuchUnreplayed:
		message := "PostgreSQL has yet to replay " + LagText(int64(r.Unreplayed)) + ", and nobody could write meanwhile if it took over now"
		return Conditions{CodeReplayBehind.New(message, "wait, or end the long queries on it")}
	}
	return nil
}

// PostgresReport is what the node's Patroni says of its PostgreSQL.
type PostgresReport struct {
	State          string `json:"state"`
	Role           string `json:"role"` // primary, replica, or "" while it does not run
	Timeline       int    `json:"timeline"`
	LSN            uint64 `json:"lsn"` // written by a primary, received by a replica
	PendingRestart bool   `json:"pending_restart"`
	// Unreplayed is how many bytes of LSN a replica has yet to replay: nobody could write
	// meanwhile if it took over now.
	Unreplayed   uint64 `json:"unreplayed,omitempty"`
	ReplayPaused bool   `json:"replay_paused,omitempty"`
	// SystemID is the identifier of its data; "" where it does not run.
	SystemID   string `json:"system_id,omitempty"`
	Postmaster int    `json:"postmaster,omitempty"` // process id
	// Confinement is what it was started without. It outlives the Patroni that has
	// started it, and then tells of that one.
	Confinement *confine.State `json:"confinement,omitempty"`
	// DiskFree and DiskTotal are of the file system of its WAL, in bytes; 0 when
	// not known.
	DiskFree  uint64 `json:"disk_free,omitempty"`
	DiskTotal uint64 `json:"disk_total,omitempty"`
	// Archive is how far a primary is with its WAL where there are backups.
	Archive *ArchiveReport `json:"archive,omitempty"`
	// Failure is why it does not start, in its own words, and what to do.
	Failure string `json:"failure,omitempty"`
	// NotStreaming says that it is a replica, and gets no WAL from a primary now.
	NotStreaming bool `json:"not_streaming,omitempty"`
	// Astray is why it will not follow the primary any more, in PostgreSQL's words.
	Astray string `json:"astray,omitempty"`
	// Evidence is what it does with commits; nil from a pgha that does not look.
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
	// Confinement is what the running child was started without.
	Confinement *confine.State `json:"confinement,omitempty"`
}

// Lack is something that databases need and this host does not have.
type Lack struct {
	Kind  postgres.NeedKind `json:"kind"`
	What  string            `json:"what"`            // as "locale de_DE.utf8"
	Text  string            `json:"text"`            // what it endangers
	Mend  string            `json:"mend"`            // commands
	Fails string            `json:"fails,omitempty"` // what this node could not do as the primary; "" for nothing
}

// UpgradeReport tells of a new version on trial on a node, or of the last one
// that has failed there.
type UpgradeReport struct {
	ID      string    `json:"id"`
	Version string    `json:"version"`
	From    string    `json:"from"` // the version before
	Started time.Time `json:"started"`
	// Failed says why it runs no more; "" while it is on trial.
	Failed string `json:"failed,omitempty"`
}

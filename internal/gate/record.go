package gate

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// State is the gate state that the owner publishes in the record.
type State string

// The states of a record.
const (
	// Promoting means that the owner's PostgreSQL is not writable yet and its gate is closed. The gate may open at any time, so
	// other nodes wait as for Open.
	Promoting State = "promoting"
	// Open means that the owner's gate may be open until its promise expires.
	Open State = "open"
	// Closed means that the owner has released its gate, which reopens only after another commit. Other nodes need not wait.
	Closed State = "shut"
)

// Record is the value of the gate's key in etcd. The node that it names is the
// only one whose kernel may let clients through to a writable PostgreSQL.
type Record struct {
	Owner string `json:"owner"`
	// Epoch grows by one with each change of owner.
	Epoch uint64 `json:"epoch"`
	// Seq grows by one with each write.
	Seq uint64 `json:"seq"`
	// PromiseMS is the write lease duration in milliseconds: how long the owner's gate may stay open after this record was sent.
	PromiseMS int64 `json:"promise_ms"`
	State     State `json:"state"`
	// LastOpened is the last node whose gate was allowed to open, or "". It has every write that was acknowledged to clients.
	LastOpened string `json:"last,omitempty"`
	// Acked is the WAL position that a node must have to be promoted. Older versions drop it.
	Acked Watermark `json:"acked,omitzero"`
	// HeartbeatMS, if not 0, means that the gate also requires a heartbeat lease, and is its TTL in milliseconds. HeartbeatPeers
	// is the comma-separated list of members that may grant it.
	HeartbeatMS    int64  `json:"contact_ms,omitempty"`
	HeartbeatPeers string `json:"contact,omitempty"`
}

// Promise is PromiseMS as a duration.
func (r Record) Promise() time.Duration { return time.Duration(r.PromiseMS) * time.Millisecond }

// HeartbeatLease returns the peers and TTL of the heartbeat lease. It returns no peers if the lease is unused or its fields are
// invalid, which is safe because the promise always applies too.
func (r Record) HeartbeatLease() (peers []string, ttl time.Duration) {
	hasValidTTL := r.HeartbeatMS > 0 && r.HeartbeatMS <= MaxHeartbeatTTL.Milliseconds()
	if !hasValidTTL || r.HeartbeatPeers == "" || r.State != Open {
		return nil, 0
	}
	return strings.Split(r.HeartbeatPeers, ","), time.Duration(r.HeartbeatMS) * time.Millisecond
}

// Encode returns the record as stored in etcd.
func (r Record) Encode() string {
	b, err := json.Marshal(r)
	if err != nil { // impossible with only numbers and strings
		return ""
	}
	return string(b)
}

// ParseRecord decodes and validates a record. No node may own a gate whose record is invalid.
func ParseRecord(data []byte) (Record, error) {
	var r Record
	if err := json.Unmarshal(data, &r); err != nil {
		return Record{}, fmt.Errorf("parse gate record: %w", err)
	}
	overflows := r.Promise().Milliseconds() != r.PromiseMS // such a promise would appear expired
	hasValidPromise := r.PromiseMS > 0 && !overflows
	hasKnownState := r.State == Promoting || r.State == Open || r.State == Closed
	if r.Owner == "" || !hasValidPromise || !hasKnownState {
		return Record{}, fmt.Errorf("parse gate record: %s is invalid", data)
	}
	return r, nil
}

// Sync is the content of Patroni's sync key.
type Sync struct {
	Leader   string
	Standbys []string
	Quorum   int // above 0, no single standby is sure to have every commit
	// Strict is [Commits.AnyOf], if Patroni has recorded it under the present configuration.
	Strict []string
	Rev    int64 // its revision in etcd; 0 = absent
}

// View is the state of etcd as read by one linearizable transaction.
type View struct {
	Record    *Record // nil = absent
	RecordRev int64   // 0 = absent

	Leader string // the leader key's value; "" = absent

	// Lease is the etcd lease of this node's Patroni member key, or 0.
	Lease int64

	Sync        Sync
	Synchronous bool   // synchronous_mode of the cluster's settings
	Paused      bool   // Patroni is paused
	ConfigRev   int64  // revision of Patroni's config key
	MaxLag      uint64 // bytes that an asynchronous replica may lack
	Optime      uint64 // the primary's last reported LSN
	// History identifies the WAL history: it is the create revision of Patroni's status key, 0 if absent.
	// A restore, a major upgrade and a quorum recovery replace the history, and delete that key.
	History int64
	// SystemID is the cluster's database system identifier; "" = unknown.
	SystemID string
	// Timeline is the owner's timeline according to its member key; 0 = unknown.
	Timeline int
	// SwitchoverTarget is the candidate of a planned switchover, or "".
	SwitchoverTarget string
	// NoFailover is set if this node is tagged nofailover.
	NoFailover bool
	// HasSuccessor tells an owner whether another node appears eligible to take over.
	HasSuccessor bool
}

// Kind is the type of an Op.
type Kind string

// The operations on etcd. Each returns a View, whether its conditions held or
// not.
const (
	None     Kind = ""
	Read     Kind = "read"     // only returns the view
	Create   Kind = "create"   // the first record of a cluster
	Renew    Kind = "beat"     // the owner renews its promise
	Claim    Kind = "claim"    // the holder of the leader key becomes owner
	Takeover Kind = "takeover" // a candidate becomes owner and overwrites the leader key
	Release  Kind = "release"  // the owner publishes that its gate is closed
)

// Op is one etcd transaction. It must not be retried: after a lost response it may already have been applied.
type Op struct {
	Kind Kind
	At   Instant // read before sending; the promise counts from here

	// The conditions, all of which must hold. Read has none.
	Record *int64  // mod revision of the record; 0 = absent
	Leader *string // value of the leader key; "" = absent
	Lease  *int64  // lease of this node's member key
	Sync   *int64  // mod revision of the sync key; 0 = absent
	Config *int64  // mod revision of the config key

	Put Record // the new record; not for Read
	// openFor is how long a renewal opens the gate. The promise is at least as long.
	openFor time.Duration
	// TakeLeader, if not 0, is the etcd lease with which the same transaction sets the leader key to this node. The key is
	// overwritten, never deleted, because a live old primary would reacquire it.
	TakeLeader int64
	// SkipTimelines, if not 0, is this node's timeline. The transaction then ends any switchover, and makes the promotion skip the
	// next timeline numbers: the replaced owner may have taken one without recording it.
	SkipTimelines int
}

// Result is the response to an Op.
type Result struct {
	Committed bool // the conditions held and the record was written
	View      View // after the operation
}

// ProcessState is the state of the local PostgreSQL.
type ProcessState string

// The process states, as determined by package postgres.
const (
	Unknown  ProcessState = "unknown"
	Gone     ProcessState = "gone" // verified: no PostgreSQL process is left
	Starting ProcessState = "starting"
	Recovery ProcessState = "recovery" // answered as a replica
	Primary  ProcessState = "primary"  // answered as a primary
	Hung     ProcessState = "hung"
)

// LocalState is the observed state of the local PostgreSQL and Patroni.
type LocalState struct {
	// At is read before PostgreSQL is probed.
	At      Instant
	Process ProcessState
	// SystemID is the system identifier of the data directory; "" = unknown.
	SystemID string
	// Timeline, the LSNs Received and Replayed, and StreamedAt (when replication was last seen streaming) describe a replica.
	Timeline   int
	Received   uint64
	Replayed   uint64
	StreamedAt time.Duration
	// WAL is the end of the WAL on the disk of a primary or a replica.
	WAL Position
	// Acked is the LSN up to which a primary may have acknowledged commits; 0 = unknown.
	Acked uint64
	// WasPrimary is set if a hung server last answered as a primary.
	WasPrimary bool
	// Restarting is set if PostgreSQL is Gone or Starting on purpose.
	Restarting bool
	// PatroniUp is set if Patroni responds and can act.
	PatroniUp bool
	// PatroniStarved is set if Patroni waits for CPU time during a promotion.
	PatroniStarved bool
	// PromotionAdvanced is set if the startup process has just worked with its disk during a promotion.
	PromotionAdvanced bool
	// Stopping is set if this node is stopping or leaving the cluster.
	Stopping bool
}

// isWritable reports whether PostgreSQL accepts writes, or would if it resumed.
func (l LocalState) isWritable() bool {
	return l.Process == Primary || (l.Process == Hung && l.WasPrimary)
}

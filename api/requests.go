package api

import (
	"time"

	"pgha/internal/model/cluster"
)

// RenewOrder asks to renew all certificates of the given nodes.
type RenewOrder struct {
	Nodes []string `json:"nodes,omitempty"` // empty = all
}

// DatabaseRequest asks for a new database.
type DatabaseRequest struct {
	Name  string `json:"name"`
	Owner string `json:"owner,omitempty"` // "" = the superuser
	// Locale, if set, is a locale of the C library. The database is then a copy of template0, in UTF-8.
	Locale string `json:"locale,omitzero"`
}

// DatabaseDrop is the result of dropping a database. The other fields are empty if nothing can bring it back.
type DatabaseDrop struct {
	Dropped      string   `json:"dropped"`
	RestorePoint string   `json:"restore_point,omitempty"`
	Undo         []string `json:"undo,omitempty"` // shell commands for root
}

// UserRequest asks to create or change a database user.
type UserRequest struct {
	Name string `json:"name"`
	// Verifier is the password verifier that PostgreSQL stores ([sqladmin.Verifier]). The password itself is never sent.
	Verifier string `json:"verifier,omitempty"`
	Database string `json:"database,omitempty"`
	ReadOnly bool   `json:"read_only,omitempty"`
	ActsAs   string `json:"acts_as,omitzero"` // the user of which this is a further login
	Monitor  bool   `json:"monitor,omitzero"`
	CreateDB bool   `json:"createdb,omitzero"`
}

// HandOverResult is the result of a switchover.
type HandOverResult struct {
	From  string `json:"from"`
	To    string `json:"to"`
	Epoch uint64 `json:"epoch"`
	// Paused is the approximate write downtime, in nanoseconds.
	Paused time.Duration `json:"paused"`
}

// MaintenanceRequest takes a node out of service for a while, or brings it back.
type MaintenanceRequest struct {
	Node   string `json:"node,omitempty"` // "" = the node that receives the request
	Leave  bool   `json:"leave,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Force enters maintenance on a primary that has no successor. It stays the primary.
	Force bool `json:"force,omitempty"`
}

// LeaveRequest asks this node to leave its cluster.
type LeaveRequest struct {
	// AllowEven accepts that an even number of voters remains.
	AllowEven bool `json:"allow_even,omitempty"`
	// Last confirms that this is the last node, so the cluster ceases to exist.
	Last bool `json:"last,omitempty"`
}

// MemberRemoveRequest asks to remove a node by name, or an orphaned entry by its name or ID in etcd or Patroni.
type MemberRemoveRequest struct {
	Name      string `json:"name"`
	AllowEven bool   `json:"allow_even,omitempty"`
}

// MemberReplaceRequest asks for a join token with which a new node replaces a permanently lost node.
type MemberReplaceRequest struct {
	Name string           `json:"name"`
	Role cluster.NodeRole `json:"role,omitempty"` // of the new node; "" = the same
	TTL  time.Duration    `json:"ttl,omitempty"`  // nanoseconds; 0 = the default
}

// ReinitRequest asks for a new copy of the primary's data on a replica.
type ReinitRequest struct {
	Node string `json:"node"`
	// Discard deletes the replica's data first. Otherwise the data is moved aside, which needs free space.
	Discard bool `json:"discard,omitempty"`
}

// ReinitResult is the result of a [ReinitRequest].
type ReinitResult struct {
	Node string `json:"node"`
	From string `json:"from"`
	// Aside is the directory that holds the old data; "" if it was deleted, or
	// there was none.
	Aside string `json:"aside,omitempty"`
	Bytes int64  `json:"bytes"` // size of the data to copy
}

// RestartRequest asks for restarts of PostgreSQL.
type RestartRequest struct {
	Node string `json:"node,omitempty"` // "" = all data nodes
	// Rolling restarts the replicas first and switches over before restarting the primary.
	Rolling bool `json:"rolling,omitempty"`
	// Pending skips nodes without a pending restart.
	Pending bool `json:"pending,omitempty"`
}

// ReloadRequest asks nodes to read their configuration again.
type ReloadRequest struct {
	Node string `json:"node,omitempty"` // "" = all data nodes
}

// Steps of a CA rotation.
const (
	RotateCAStart  = "start"  // create a new CA and trust both
	RotateCASign   = "sign"   // reissue every certificate from the new CA
	RotateCAFinish = "finish" // trust only the new CA
	RotateCABack   = "back"   // undo the last reversible step
)

// RotateCARequest asks for one step of a CA rotation.
type RotateCARequest struct {
	Step string `json:"step"`
	// FormerDestroyed confirms that hosts of past generations that have not rejoined cannot return with their old state.
	FormerDestroyed bool `json:"former_destroyed,omitempty"`
	// Unconfirmed skips nodes that have not confirmed the previous step, for example on the CA's last day. Their certificates
	// become invalid with the old CA.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// SwitchoverRequest asks for a switchover, now or later.
type SwitchoverRequest struct {
	Target string    `json:"target,omitempty"` // "" = the best replica
	At     time.Time `json:"at,omitzero"`      // zero = now
	Cancel bool      `json:"cancel,omitempty"` // cancel the scheduled switchover
}

// PauseRequest switches automatic failover off or on.
type PauseRequest struct {
	Pause bool `json:"pause"`
}

// UpgradeRequest asks for a rolling upgrade of pgha. Repeating it resumes the upgrade. Different versions exchange it: fields may
// be added, but must not change.
type UpgradeRequest struct {
	File    string `json:"file,omitempty"`    // path of the binary on this daemon's host
	SHA256  string `json:"sha256,omitempty"`  // of the file, in hexadecimal
	Version string `json:"version,omitempty"` // of the binary
	Node    string `json:"node,omitempty"`    // upgrade only this node, regardless of cluster state
	// AllowOlder permits a version that is not newer than the running version.
	AllowOlder bool `json:"allow_older,omitempty"`
}

// UpgradeResult is the result of an [UpgradeRequest].
type UpgradeResult struct {
	Version  string   `json:"version"`
	Upgraded []string `json:"upgraded"` // nodes
	// Here is set if the receiving node is about to upgrade itself. The caller waits for that to finish and repeats the request.
	Here *UpgradeReport `json:"here,omitempty"`
}

// UpgradePostgresRequest asks for the newest minor version on all data nodes.
type UpgradePostgresRequest struct {
	// NoDownload leaves the packages as they are on disk: they were upgraded
	// already.
	NoDownload bool `json:"no_download,omitempty"`
}

package api

import (
	"time"

	"pgha/internal/model/cluster"
)

// RenewOrder asks for the renewal of all certificates of nodes.
type RenewOrder struct {
	Nodes []string `json:"nodes,omitempty"` // none: all
}

// DatabaseRequest asks for a new database.
type DatabaseRequest struct {
	Name  string `json:"name"`
	Owner string `json:"owner,omitempty"` // "" = the superuser
}

// UserRequest asks for a user, or for what becomes of one.
type UserRequest struct {
	Name string `json:"name"`
	// Verifier is what PostgreSQL keeps of the password ([sqladmin.Verifier]): the
	// password itself stays on the operator's side.
	Verifier string `json:"verifier,omitempty"`
	Database string `json:"database,omitempty"`
	ReadOnly bool   `json:"read_only,omitempty"`
}

// HandOverResult is what a hand-over has done.
type HandOverResult struct {
	From  string `json:"from"`
	To    string `json:"to"`
	Epoch uint64 `json:"epoch"`
	// Paused is for about how long nobody took writes, in nanoseconds.
	Paused time.Duration `json:"paused"`
}

// MaintenanceRequest takes a node out of service for a while, or brings it back.
type MaintenanceRequest struct {
	Node   string `json:"node,omitempty"` // "" = the node that is asked
	Leave  bool   `json:"leave,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Force enters on a primary that nobody can take over from: it stays the
	// primary.
	Force bool `json:"force,omitempty"`
}

// LeaveRequest has this node leave its cluster.
type LeaveRequest struct {
	// AllowEven accepts that an even number of voters remains.
	AllowEven bool `json:"allow_even,omitempty"`
	// Last accepts that this is the last node, and the cluster ends.
	Last bool `json:"last,omitempty"`
}

// MemberRemoveRequest names the node to take out: by its name, or what is left of
// one by the name or the id that etcd or Patroni has.
type MemberRemoveRequest struct {
	Name      string `json:"name"`
	AllowEven bool   `json:"allow_even,omitempty"`
}

// MemberReplaceRequest asks for a token with which a new node takes the place of
// one that is gone for good.
type MemberReplaceRequest struct {
	Name string           `json:"name"`
	Role cluster.NodeRole `json:"role,omitempty"` // of the new one; "" = the same
	TTL  time.Duration    `json:"ttl,omitempty"`  // nanoseconds; 0 = the default
}

// ReinitRequest asks for a new copy of the primary's data on a replica.
type ReinitRequest struct {
	Node string `json:"node"`
	// Discard deletes the data that the replica has, first. Without it that is
	// moved aside, for which there must be room.
	Discard bool `json:"discard,omitempty"`
}

// ReinitResult says what a new copy has cost.
type ReinitResult struct {
	Node string `json:"node"`
	From string `json:"from"`
	// Aside is the directory that holds the old data; "" if it was deleted, or
	// there was none.
	Aside string `json:"aside,omitempty"`
	Bytes int64  `json:"bytes"` // of the data that was to be copied
}

// RestartRequest asks for restarts of PostgreSQL.
type RestartRequest struct {
	Node string `json:"node,omitempty"` // "" = all data nodes
	// Rolling restarts replicas first, and hands over before the primary's turn.
	Rolling bool `json:"rolling,omitempty"`
	// Pending leaves out whoever has nothing that waits for a restart.
	Pending bool `json:"pending,omitempty"`
}

// ReloadRequest asks nodes to read their configuration again.
type ReloadRequest struct {
	Node string `json:"node,omitempty"` // "" = all data nodes
}

// Steps of a replacement of the CA, as an operator asks for them.
const (
	RotateCAStart  = "start"  // make a new CA that is trusted beside the present one
	RotateCASign   = "sign"   // reissue every certificate by the new one
	RotateCAFinish = "finish" // trust the new one alone
	RotateCABack   = "back"   // undo the last of these that can be undone
)

// RotateCARequest asks for a step.
type RotateCARequest struct {
	Step string `json:"step"`
	// FormerDestroyed is the operator's word that the machines of past generations
	// which have not joined again cannot come back as they were.
	FormerDestroyed bool `json:"former_destroyed,omitempty"`
	// Unconfirmed leaves behind whoever has not confirmed the step before, as on the last day of
	// the CA: their certificates end with it.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// SwitchoverRequest asks for a switchover, now or later.
type SwitchoverRequest struct {
	Target string    `json:"target,omitempty"` // "" = the best replica
	At     time.Time `json:"at,omitzero"`      // zero = now
	Cancel bool      `json:"cancel,omitempty"` // the planned one
}

// PauseRequest switches automatic failover off or on.
type PauseRequest struct {
	Pause bool `json:"pause"`
}

// UpgradeRequest asks for another version of pgha on all nodes, one after the
// other. Repeated, it goes on where it was. Programs of two versions speak here:
// fields may be added, and must not change.
type UpgradeRequest struct {
	File    string `json:"file,omitempty"`    // the program, on the host of this daemon
	SHA256  string `json:"sha256,omitempty"`  // of the file, in hexadecimal
	Version string `json:"version,omitempty"` // of the program
	Node    string `json:"node,omitempty"`    // this one alone, whatever state the cluster is in
	// AllowOlder permits a version that is not newer than what runs.
	AllowOlder bool `json:"allow_older,omitempty"`
}

// UpgradeResult says what an upgrade has done.
type UpgradeResult struct {
	Version  string   `json:"version"`
	Upgraded []string `json:"upgraded"` // nodes
	// Here says that the node that was asked begins its own part now. Whoever has
	// asked waits until it is over, and asks again.
	Here *UpgradeReport `json:"here,omitempty"`
}

// UpgradePostgresRequest asks for the newest minor version on all data nodes.
type UpgradePostgresRequest struct {
	// NoDownload leaves the packages as they are on disk: they were upgraded
	// already.
	NoDownload bool `json:"no_download,omitempty"`
}

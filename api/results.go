package api

import "pgha/internal/model/cluster"

// LeaveResult names the node that left the cluster.
type LeaveResult struct {
	Node string `json:"node"`
}

// MemberRemoveResult describes the removed member.
type MemberRemoveResult struct {
	Name string           `json:"name"`
	Role cluster.NodeRole `json:"role,omitempty"`
	// Told is true if the node was notified and stopped PostgreSQL. Otherwise the node stops PostgreSQL when it reconnects.
	Told bool `json:"told"`
}

// RotateCAResult is the state of a CA rotation after one step.
type RotateCAResult struct {
	Phase   cluster.CAPhase `json:"phase"`
	Trusted []CAReport      `json:"trusted_cas"` // the signing CA is first
	Next    string          `json:"next,omitempty"`
}

// RotatePasswordsResult is the result of pgha rotate passwords.
type RotatePasswordsResult struct {
	Generation int64 `json:"generation"`
	// Silent lists the unreachable data nodes. The old passwords are kept until these nodes return and load the new ones.
	Silent []string `json:"silent,omitempty"`
}

// RestartResult lists the restarted nodes and programs.
type RestartResult struct {
	Restarted []string `json:"restarted"`
	// HandedOver is the new primary, if there was a switchover.
	HandedOver string `json:"handed_over_to,omitempty"`
	// Renewed lists the restarted programs other than PostgreSQL, by node.
	Renewed map[string][]string `json:"renewed,omitempty"`
	// StillPending lists the nodes with settings that this restart could not apply.
	StillPending []string `json:"still_pending,omitempty"`
}

// ReloadResult lists the nodes that reloaded their configuration.
type ReloadResult struct {
	Reloaded []string `json:"reloaded"`
}

// UpgradePostgresResult is the result of a minor version upgrade.
type UpgradePostgresResult struct {
	// Changed lists the upgraded packages, by node.
	Changed map[string][]string `json:"changed"`
	RestartResult
}

// Package reasons names the failures that code must recognize, also when they happened in another process or on another node.
// A message is for people and may be reworded. Its reason travels beside it, and callers test for it with [errors.Is].
package reasons

import "errors"

// Reason identifies a kind of failure. The values are sent between versions, so they never change. "" means none.
type Reason string

const (
	// DaemonStopping means that a task ended because the daemon that ran it stops.
	DaemonStopping Reason = "daemon_stopping"
	// UnknownTask means that a node has no handler for a task, usually because it runs an older version.
	UnknownTask Reason = "unknown_task"
	// NoDryRun means that a daemon is too old to plan an operation without running it.
	NoDryRun Reason = "no_dry_run"
	// PrimaryInUse means that apt installed nothing, because it would have replaced files of the running primary.
	PrimaryInUse Reason = "primary_in_use"
	// AptListsUnavailable means that apt installed nothing, because it could not update its package lists.
	AptListsUnavailable Reason = "apt_lists_unavailable"
	// CopyFailed means that a replica's attempt to copy the primary has failed.
	CopyFailed Reason = "copy_failed"
)

// Error makes a reason a target for [errors.Is].
func (r Reason) Error() string { return string(r) }

// Attach returns err with the reason r and an unchanged message. It returns err itself if that is nil or r is empty.
func (r Reason) Attach(err error) error {
	if err == nil || r == "" {
		return err
	}
	return withReason{err, r}
}

// Of returns the first reason in err's tree, or "".
func Of(err error) Reason {
	r, _ := errors.AsType[Reason](err)
	return r
}

type withReason struct {
	error
	reason Reason
}

func (w withReason) Unwrap() []error { return []error{w.reason, w.error} }

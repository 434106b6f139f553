package inplace

import (
	"time"

	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/target"
)

// Node tasks for an in-place restore.
var (
	// PreflightTask checks that a node's data can be replaced, and reports the cost.
	PreflightTask = node.Task[PreflightRequest, PreflightResult]{Name: "look-at-restore", StallLimit: engine.StallLimit, Urgent: true}
	// HaltTask stops PostgreSQL and keeps it stopped while the restore requires it.
	HaltTask = node.Task[node.None, HaltResult]{Name: "halt-for-restore", StallLimit: ops.HaltStallLimit + time.Minute}
	// RebuildTask builds the restored data next to the live data and returns when it is complete.
	RebuildTask = node.Task[node.None, engine.Result]{Name: "rebuild"}
	// SwapTask replaces the live data with the restored data.
	SwapTask = node.Task[node.None, engine.Result]{Name: "swap-rebuilt", Timeout: 2 * time.Minute}
	// TimelineArchivedTask reports whether the history file and first WAL of the primary's timeline are archived. Without them a
	// later restore would follow another timeline.
	TimelineArchivedTask = node.Task[node.None, TimelineStatus]{Name: "timeline-stored", StallLimit: engine.StallLimit, Urgent: true}
)

// PreflightRequest describes the replacement for a node's data: a target in the repository, or data that was moved aside.
type PreflightRequest struct {
	To *target.Target `json:"to,omitempty"`
	// Aside names former data to resume, or is "" for a restore from the repository.
	Aside string `json:"aside,omitempty"`
	// AsideTimeline is the timeline on which that data was stopped.
	AsideTimeline uint32 `json:"left,omitempty"`
	// Discard overwrites the live data.
	Discard bool `json:"discard,omitempty"`
}

// PreflightResult is the response of [PreflightTask].
type PreflightResult struct {
	// BackupEnd and Size describe the backup that the node would restore, and Free is the space on its data disk.
	BackupEnd time.Time `json:"ended,omitzero"`
	Size      int64     `json:"size,omitempty"`
	Free      int64     `json:"free,omitempty"`
	// AsideUnusable means that the former data was deleted or cannot be resumed.
	AsideUnusable bool `json:"gone,omitempty"`
	// CopiesFirst means that the node serves [PrepareTask] for this request. Older versions do not.
	CopiesFirst bool `json:"copies_first,omitempty"`
	// Empty means that the node has no data. Overwrite is set if that empty directory cannot be moved, as on a new disk.
	Empty     bool `json:"empty,omitempty"`
	Overwrite bool `json:"overwrite,omitempty"`
	// Until is when the last WAL file that the backup reaches was archived.
	Until   time.Time `json:"until,omitzero"`
	Warning string    `json:"warning,omitzero"` // set if the backup is suspect
}

// HaltResult describes a stopped PostgreSQL.
type HaltResult struct {
	At          time.Time `json:"at"`
	Timeline    uint32    `json:"timeline"`
	SegmentSize uint64    `json:"segment,omitempty"`
	Clean       bool      `json:"clean,omitempty"` // it has shut down cleanly
}

// TimelineStatus reports whether the primary's timeline is in the repository.
type TimelineStatus struct {
	Timeline uint32 `json:"timeline"`
	Archived bool   `json:"whole"`
}

// PrepareTask restores into a new directory on the primary's host while PostgreSQL runs.
var PrepareTask = node.Task[PrepareRequest, node.None]{Name: "prepare-restore"}

// PrepareRequest names the restore and its target.
type PrepareRequest struct {
	ID string        `json:"id"`
	To target.Target `json:"to"`
}

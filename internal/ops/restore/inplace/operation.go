package inplace

import (
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/rescue"
	"pgha/internal/ops/restore/target"
)

// phase is a stage of an in-place restore. Each phase is stored before its work begins, and that work is idempotent.
type phase string

const (
	// phaseStopReplicas stops the replicas while the primary still accepts writes.
	phaseStopReplicas phase = "replicas"
	// phaseRestore builds the restored data next to the live data. No PostgreSQL serves.
	phaseRestore phase = "restore"
	// phaseSwap means that the restored data is complete and may already have replaced the live data.
	phaseSwap phase = "place"
	// phaseStart starts the restored database on a single node.
	phaseStart phase = "start"
	// phaseFollow reattaches the replicas and archives the new timeline.
	phaseFollow phase = "follow"
)

// operation is an in-place restore or its undo. It is stored in etcd, so that it can be resumed or aborted after an interruption.
type operation struct {
	ID    string `json:"id"`
	Phase phase  `json:"phase"`
	To    string `json:"to,omitempty"` // the formatted target; "" for Undo
	// RawTo is the target as the operator typed it.
	RawTo string    `json:"typed,omitempty"`
	Since time.Time `json:"since"`
	Actor string    `json:"actor"`
	// Node builds the restored data, and moves its former data to the sibling directory Aside.
	Node  string `json:"node"`
	Aside string `json:"aside"`
	// Undo reverts the last restore, using the data that was moved aside or, with FromRepo, a recovery to the end of Target's timeline.
	Undo     bool          `json:"undo,omitempty"`
	FromRepo bool          `json:"from_store,omitempty"`
	Target   target.Target `json:"target,omitzero"`
	// Discard overwrites the data instead of moving it aside.
	Discard bool `json:"discard,omitempty"`
	// Rescue is set if no node in service had usable data. The restored timeline then lies above ReservedTimeline.
	Rescue           *rescue.Rescue `json:"rescue,omitempty"`
	ReservedTimeline uint32         `json:"reserved_timeline,omitempty"`
	// WasEmpty means that Node had no data to keep.
	WasEmpty bool `json:"was_empty,omitempty"`
	// Stopped is when the database was stopped, on timeline StoppedTimeline.
	Stopped         time.Time `json:"stopped,omitzero"`
	StoppedTimeline uint32    `json:"from,omitempty"`
	// CleanShutdown means that PostgreSQL shut down cleanly, so all its commits were archived.
	CleanShutdown bool `json:"clean,omitempty"`
	// SegmentSize is the WAL segment size.
	SegmentSize uint64 `json:"segment,omitempty"`
	// Newest is the time of the last restored commit, or zero if unknown.
	Newest time.Time `json:"newest,omitzero"`
}

// String names the operation for use inside a sentence.
func (op operation) String() string {
	if op.Undo {
		return "the undo of the last restore"
	}
	return "the restore to " + op.To
}

func (op operation) resumeCommand() string {
	command := "pgha restore undo"
	if !op.Undo {
		command = fmt.Sprintf("pgha restore --to %q", op.To)
	}
	if op.Discard {
		command += " --discard"
	}
	return command
}

// recoveryAdvice explains how to continue after a failed swap. remove is the command that removes the node.
func (op operation) recoveryAdvice(remove string) string {
	command := op.resumeCommand()
	if op.Discard && !op.Undo {
		command += `; another target works too, and "latest" is the state before this restore`
	}
	return fmt.Sprintf("%s has not finished: resume with %s; if %s is lost for good: %s, then pgha restore undo", op, command, op.Node, remove)
}

// rewinds reports whether the result can lack commits of the present data.
func (op operation) rewinds() bool { return op.Undo || !op.Target.IsLatest() }

// declare tells the runner which nodes the operation needs, and which command continues it. That command has an absolute time,
// because "10 min ago" would later mean another one.
func (op operation) declare(n *node.Node, run *ops.Run) {
	run.NeedsNodes(slices.DeleteFunc(n.DataNodes(), func(name string) bool { return !op.needs(name) })...)
	run.ContinueWith(string(inPlaceCommand(api.RestoreRequest{To: op.To, Undo: op.Undo, Discard: op.Discard})))
}

// isBeforeSwap reports whether the live data is certainly still in its place.
func (op operation) isBeforeSwap() bool {
	return op.Phase == phaseStopReplicas || op.Phase == phaseRestore
}

// resumesFormerData reports whether the operation starts data that was moved aside. Every other operation restores a backup.
func (op operation) resumesFormerData() bool { return op.Undo && !op.FromRepo }

// isOverwriting reports whether the operation may have modified the live data.
func (op operation) isOverwriting() bool { return op.Discard && op.Phase == phaseSwap }

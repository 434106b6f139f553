package inplace

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/rescue"
	"pgha/internal/ops/restore/selection"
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

// restoreState is the cluster's record of in-place restores.
type restoreState struct {
	Current *operation       `json:"now,omitempty"`  // in progress
	Last    *operation       `json:"last,omitempty"` // the previous operation
	Forks   []selection.Fork `json:"turns,omitempty"`
}

// maxForks limits the recorded forks. It exceeds the number of restores within a backup's retention.
const maxForks = 500

// decideMayRun reports whether PostgreSQL may run on a node during a restore. To prevent split-brain, replicas stop before the
// primary and start only when the restored primary serves.
func decideMayRun(current *operation, node string) bool {
	switch {
	case current == nil, current.Phase == phaseFollow:
		return true
	case current.Phase == phaseStopReplicas, current.Phase == phaseStart:
		return node == current.Node
	}
	return false
}

// step is the action that a restore request leads to.
type step string

const (
	stepBegin  step = "begin"
	stepResume step = "go on"
	stepAbort  step = "go back"
	stepDone   step = "nothing" // already in the requested state
)

// request is an operator's restore request with the observed cluster state.
type request struct {
	restoreState
	undo        bool
	to          target.Target // unused for undo
	leader      string        // "" if there is no primary
	gateOwner   string        // the last primary; "" if unknown
	unreachable []string
	paused      bool // Patroni starts no PostgreSQL
	nodeRemoved bool // the restoring node is no longer a member
	// members is set only if a node is unreachable.
	members []api.MemberStatus
	outage  rescue.Outage
}

// decideStep chooses the action for a request. An operation, even if interrupted, must be completed or aborted before the next begins.
func decideStep(req request) (step, error) {
	if req.paused {
		return "", cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, and PostgreSQL would not start again: pgha resume, then repeat")
	}
	if op := req.Current; op != nil {
		same := op.Undo == req.undo && (req.undo || op.To == req.to.String())
		switch {
		case req.undo && req.nodeRemoved:
			return stepAbort, nil // a replica has the former data
		case same, !req.undo && !op.Undo && op.isOverwriting(): // the data is lost, so the target may change
			return stepResume, nil
		case req.undo && (op.Phase == phaseStopReplicas || op.Phase == phaseRestore):
			return stepAbort, nil
		case req.undo && op.Phase == phaseSwap, !req.undo && op.Phase != phaseFollow:
			undoHint := ""
			if op.Phase != phaseSwap && !op.Undo {
				undoHint = ", or cancel with pgha restore undo"
			}
			return "", cluster.Errorf(cluster.CodeConflict, "%s started at %s and has not finished: resume with %s%s",
				*op, message.Time(op.Since), op.resumeCommand(), undoHint)
		}
	}
	last := req.lastApplied()
	switch {
	case req.undo && last == nil:
		return "", cluster.Errorf(cluster.CodeConflict, "there is no restore to undo: this cluster was never restored in place")
	case req.undo && last.Undo:
		return stepDone, nil
	case req.isRescue():
		return stepBegin, nil
	case req.leader == "" && !req.undo && req.to.IsLatest():
		_, err := rescue.Decide(req.outage)
		return "", err
	case len(req.unreachable) > 0:
		return "", cluster.Errorf(cluster.CodeUnavailable, "%s does not answer, and must not return later with its newer data: "+
			"start it, or %s",
			req.unreachable[0], advice.RemoveCommand(req.members, req.unreachable[0]))
	case req.leader == "" && !req.undo && req.gateOwner == "":
		return "", cluster.Errorf(cluster.CodeConflict, "there is no primary now, and the last one is unknown: see pgha status")
	}
	return stepBegin, nil
}

// resolveTarget returns the stored target if text repeats that of an interrupted restore. Otherwise "10 min ago" would mean a
// later time on resume.
func (state restoreState) resolveTarget(text string) string {
	if state.Current != nil && !state.Current.Undo && state.Current.RawTo == strings.TrimSpace(text) {
		return state.Current.To
	}
	return text
}

// lastApplied returns the operation that an undo reverts, or nil.
func (state restoreState) lastApplied() *operation {
	if state.Current != nil && (state.Current.Phase == phaseStart || state.Current.Phase == phaseFollow) {
		return state.Current
	}
	return state.Last
}

// afterAbort returns the state without the current operation. If the previous restore had not served yet, it becomes current
// again: the replicas have the former data and must not be promoted.
func (state restoreState) afterAbort() restoreState {
	nodeLost := state.Current != nil && state.Current.Phase != phaseStopReplicas && state.Current.Phase != phaseRestore
	state.Current = nil
	if state.Last != nil && state.Last.Phase == phaseStart && !nodeLost {
		state.Current = state.Last
	}
	return state
}

// status returns the API view of the current operation, or nil.
func (state restoreState) status() *api.Restoring {
	if state.Current == nil {
		return nil
	}
	return &api.Restoring{What: state.Current.String(), Since: state.Current.Since, Node: state.Current.Node,
		Serves: state.Current.Phase == phaseStopReplicas || state.Current.Phase == phaseFollow, GoOn: state.Current.resumeCommand()}
}

// rewinds reports whether the result can lack commits of the present data.
func (op operation) rewinds() bool { return op.Undo || !op.Target.IsLatest() }

// declare tells the runner what an in-place restore needs, and which command continues it: "10 min ago" would mean another time.
func (op operation) declare(n *node.Node, run *ops.Run) {
	run.NeedsNodes(slices.DeleteFunc(n.DataNodes(), func(name string) bool { return !op.needs(name) })...)
	run.ContinueWith(string(inPlaceCommand(api.RestoreRequest{To: op.To, Undo: op.Undo, Discard: op.Discard})))
}

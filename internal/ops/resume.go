package ops

import (
	"context"
	"encoding/json"
	"time"

	"pgha/api"
)

// Delays before pgha resumes an operation, counted from the last time that the cluster lock was held.
const (
	// CommandDelay lets a command that is still attached continue its operation itself.
	CommandDelay = 10 * time.Second
	// OperatorDelay is the time that an operator has to choose another way.
	OperatorDelay = time.Minute
)

// Unfinished is work that an operation has left.
type Unfinished struct {
	// Run completes the work or rolls it back. It must check the stored state again. It is nil while this node cannot do the work.
	Run   func(context.Context, *Run) (any, error)
	Delay time.Duration
	// RollsBack means that Run only undoes steps and loses nothing. It then runs however the operation ended, and needs no other node.
	RollsBack bool
	// Watches means that the nodes complete the work themselves. Run only reports that, so it takes no lock.
	Watches bool
}

// Resumable returns spec with its [Spec.Unfinished] function. point is the value of [Run.SaveResumePoint], or nil.
func Resumable[Point any](spec Spec, unfinished func(point *Point) *Unfinished) Spec {
	spec.Unfinished = func(data json.RawMessage) *Unfinished {
		var point *Point
		if json.Unmarshal(data, &point) != nil {
			return unfinished(nil)
		}
		return unfinished(point)
	}
	return spec
}

func (r *Runner) unfinished(rec record) *Unfinished {
	if find := r.specs[rec.Kind].Unfinished; find != nil {
		return find(rec.ResumePoint)
	}
	return nil
}

// resumeFacts is what a node knows about unfinished work.
type resumeFacts struct {
	work Unfinished
	last api.Operation // the last operation of its kind; zero if there is no record
	// inherited means that the work was unfinished when this daemon started, and that no node has tried it since.
	inherited   bool
	locked      bool
	unlockedFor time.Duration
	nodesAnswer bool
}

// decideResume reports whether this node resumes the work now. An operation that failed is tried once by a daemon that has started
// since, because the loss of that daemon is the likely cause.
func decideResume(f resumeFacts) bool {
	switch {
	case f.work.Run == nil, f.locked, f.unlockedFor < f.work.Delay:
		return false
	case f.work.RollsBack:
		return true
	case !f.nodesAnswer, f.last.State == api.OperationRunning, f.last.State == api.OperationCanceled:
		return false
	}
	return f.last.Resumes || f.inherited
}

// lostTimeout is how long the node of an operation may be silent before the operation counts as interrupted.
const lostTimeout = 20 * time.Second

// decideLost reports whether a running operation has lost its daemon, given that its node has not confirmed it. A silent node that
// still renews the lock is only cut off from this one.
func decideLost(nodeAnswers, holdsLock bool, silentFor time.Duration) bool {
	return nodeAnswers || !holdsLock && silentFor >= lostTimeout
}

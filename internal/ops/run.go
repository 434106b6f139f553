package ops

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"pgha/api"
)

// Run is a running operation.
type Run struct {
	kind, actor string
	log         *slog.Logger
	out         func(api.OperationLine)
	cancel      context.CancelCauseFunc
	requestSave func()
	advance     func() // reports progress to the operation's stall limit
	steps       transcript
	// isHolderInterrupted is [Runner.isHolderInterrupted].
	isHolderInterrupted func(context.Context) bool

	mu         sync.Mutex
	record     record
	changes    int // of the record
	saved      int // the changes that etcd has
	afterReply func()
	unlock     func() // releases the cluster lock; nil without it
	yielding   int    // the open calls of Yielding
	restarts   bool
	followed   time.Time // when a follower last asked for steps
}

// NewRun returns a Run that reports its steps to log and, through out, to the operator.
func NewRun(kind, actor string, log *slog.Logger, out func(api.OperationLine)) *Run {
	return &Run{
		kind: kind, actor: actor, log: log, out: out,
		requestSave: func() {}, advance: func() {}, isHolderInterrupted: func(context.Context) bool { return false },
	}
}

// Report sends a step to the operator and the log.
func (r *Run) Report(format string, args ...any) {
	step := fmt.Sprintf(format, args...)
	r.change(func(rec *record) { rec.Step, rec.Progress, rec.Remaining = clip(step), 0, 0 })
	r.send(api.OperationLine{Step: step})
}

// Detail is like [Run.Report] for a step about pgha's internals, which the operator sees with --verbose.
func (r *Run) Detail(format string, args ...any) {
	r.send(api.OperationLine{Step: fmt.Sprintf(format, args...), Detail: true})
}

// Progress sends a line about the current step, with its completed part from 0 to 1 and its remaining time, or 0 if that is unknown.
func (r *Run) Progress(done float64, remaining time.Duration, line string) {
	if done > r.snapshot().Progress {
		r.advance()
	}
	r.change(func(rec *record) { rec.Progress, rec.Remaining = done, remaining })
	r.send(api.OperationLine{Step: line})
}

func (r *Run) send(line api.OperationLine) {
	r.log.Info(r.kind+": "+line.Step, "operation", r.kind)
	r.out(line)
}

// IfAborted describes the state that the cluster is left in if the operation fails from here on.
func (r *Run) IfAborted(format string, args ...any) {
	r.change(func(rec *record) { rec.Left = fmt.Sprintf(format, args...) })
	r.requestSave()
}

// AbortState returns the last text given to [Run.IfAborted], or "" if no change has begun.
func (r *Run) AbortState() string { return r.snapshot().Left }

// ContinueWith names the command that continues the operation after an interruption, where repeating its own would do something else.
func (r *Run) ContinueWith(command string) {
	r.change(func(rec *record) { rec.Continue = command })
	r.requestSave()
}

// NeedsNodes declares the nodes on which the operation works.
func (r *Run) NeedsNodes(names ...string) {
	r.change(func(rec *record) { rec.Nodes = slices.Clone(names) })
}

// SaveResumePoint stores the value that [Spec.Unfinished] gets after an interruption. It must hold no secret.
func (r *Run) SaveResumePoint(point any) {
	data, err := json.Marshal(point)
	if err != nil {
		r.log.Warn("the operation cannot be resumed automatically", "operation", r.kind, "err", err)
	}
	r.change(func(rec *record) { rec.ResumePoint = data })
	r.requestSave()
}

// ResumeAfterRestart declares that the operation returns only because this daemon has to restart.
func (r *Run) ResumeAfterRestart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restarts = true
}

// AfterReply schedules f to run after the lock is released and the result is sent. Stopping the daemon earlier would lose the reply.
func (r *Run) AfterReply(f func()) { r.afterReply = f }

// Kind returns the operation's name.
func (r *Run) Kind() string { return r.kind }

// Actor returns the requester for events and the history, such as "root@n1".
func (r *Run) Actor() string { return r.actor }

func (r *Run) change(apply func(*record)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	apply(&r.record)
	r.changes++
}

func (r *Run) snapshot() record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record
}

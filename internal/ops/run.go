package ops

import (
	"fmt"
	"log/slog"
	"sync"

	"pgha/api"
)

// Run is a running operation.
type Run struct {
	kind, actor string
	log         *slog.Logger
	out         func(api.OperationLine)

	mu         sync.Mutex
	abortState string
	afterReply func()
}

// NewRun returns a Run that reports its steps to log and, through out, to the operator.
func NewRun(kind, actor string, log *slog.Logger, out func(api.OperationLine)) *Run {
	return &Run{kind: kind, actor: actor, log: log, out: out}
}

// Report sends a step to the operator and the log.
func (r *Run) Report(format string, args ...any) {
	r.send(api.OperationLine{Step: fmt.Sprintf(format, args...)})
}

// Detail is like [Run.Report] for a step about pgha's internals, which the operator sees with --verbose.
func (r *Run) Detail(format string, args ...any) {
	r.send(api.OperationLine{Step: fmt.Sprintf(format, args...), Detail: true})
}

func (r *Run) send(line api.OperationLine) {
	r.log.Info(r.kind+": "+line.Step, "operation", r.kind)
	r.out(line)
}

// IfAborted describes the state that the cluster is left in if the operation fails from here on.
func (r *Run) IfAborted(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.abortState = fmt.Sprintf(format, args...)
}

// AbortState returns the last text given to [Run.IfAborted], or "" if no change has begun.
func (r *Run) AbortState() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.abortState
}

// AfterReply schedules f to run after the lock is released and the result is sent. Stopping the daemon earlier would lose the reply.
func (r *Run) AfterReply(f func()) { r.afterReply = f }

// Kind returns the operation's name.
func (r *Run) Kind() string { return r.kind }

// Actor returns the requester for events and the history, such as "root@n1".
func (r *Run) Actor() string { return r.actor }

package ops

import (
	"fmt"
	"log/slog"
	"sync"

	"pgha/api"
)

// Run is an operation that runs.
type Run struct {
	kind, actor string
	log         *slog.Logger
	out         func(api.OperationLine)

	mu   sync.Mutex
	left string
	then func()
}

// NewRun begins to tell of an operation of this kind, in the log and to the operator
// through out.
func NewRun(kind, actor string, log *slog.Logger, out func(api.OperationLine)) *Run {
	return &Run{kind: kind, actor: actor, log: log, out: out}
}

// Say tells the operator of a step as it happens.
func (r *Run) Say(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.log.Info(r.kind+": "+text, "operation", r.kind)
	r.out(api.OperationLine{Step: text})
}

// Leaves says what state the cluster is left in if the operation ends from here
// on without success.
func (r *Run) Leaves(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left = fmt.Sprintf(format, args...)
}

// Left is what Leaves has said last; "" while nothing has begun.
func (r *Run) Left() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.left
}

// Then has f run once the operator knows how the operation has ended and the lock is
// given back: what ends this daemon would take the answer with it.
func (r *Run) Then(f func()) { r.then = f }

// Kind is the operation's name.
func (r *Run) Kind() string { return r.kind }

// Actor is who asked, for events and the history, as "root@n1".
func (r *Run) Actor() string { return r.actor }

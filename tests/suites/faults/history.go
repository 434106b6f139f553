package faults

import (
	"slices"
	"sync"
	"time"
)

// Kind is the type of an operation.
type Kind string

// Kinds of operations. Append inserts a row with a unique ID; the others access a register.
const (
	Append Kind = "append"
	Read   Kind = "read"
	Write  Kind = "write"
	CAS    Kind = "cas"
)

// Outcome is the result of an operation as the client saw it.
type Outcome string

// Outcomes. Only Acknowledged has a server and a result. An Unknown operation may still take effect at any later time.
const (
	Acknowledged Outcome = "done"
	Refused      Outcome = "refused" // known to have had no effect
	Unknown      Outcome = "unknown"
)

// Op is one operation of a client.
type Op struct {
	Client  string
	Routed  bool  // sent through HAProxy, not directly to PostgreSQL
	ID      int64 // ID of the appended row
	Kind    Kind
	Key     int
	Old     int  // value that CAS expects
	Value   int  // value written or read
	Swapped bool // CAS found the expected value

	Invoke, Return time.Duration // since the start of the history
	Outcome        Outcome
	Server         string // server that ran the statement
	Timeline       int    // 0 for a Read and for a CAS that did not swap
	Err            string
	SessionClosed  bool `json:",omitempty"` // the error closed a pooled client's session
}

// History collects operations. It is safe for concurrent use.
type History struct {
	start time.Time

	mu  sync.Mutex
	ops []Op
}

// NewHistory returns an empty history that starts at the current time.
func NewHistory() *History { return &History{start: time.Now()} }

// Now returns the monotonic time since the start of the history.
func (h *History) Now() time.Duration { return time.Since(h.start) }

// At converts t to the time since the start of the history.
func (h *History) At(t time.Time) time.Duration { return t.Sub(h.start) }

func (h *History) add(op Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
}

// Ops returns the finished operations in order of completion.
func (h *History) Ops() []Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.ops)
}

// OpsSince returns the operations that finished after a time. Its cost does not grow with the earlier history.
func (h *History) OpsSince(t time.Duration) []Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := len(h.ops)
	for i > 0 && h.ops[i-1].Return >= t {
		i--
	}
	return slices.Clone(h.ops[i:])
}

package programs

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"pgha/supervisor"
)

// Holds say why this node's programs are down, or do not start, where that is on purpose.
// The zero value says that they run.
type Holds struct {
	starts   sync.Mutex // held while a program is started
	restarts atomic.Int32

	mu    sync.Mutex
	ended int     // how often End was called, and not taken back
	holds []*hold // the latest is the last
}

// hold is a reason for which Patroni has to wait.
type hold struct {
	why  func() string
	down bool // PostgreSQL is stopped for it
}

// End has no program start from now on: this node stops, or leaves the cluster. What is
// stopped next stays so.
func (h *Holds) End() {
	h.starts.Lock()
	defer h.starts.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended++
}

// Resume takes one End back, for a node that stays in the cluster after all. It may have
// been told to stop meanwhile.
func (h *Holds) Resume() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ended = max(0, h.ended-1)
}

// Ended says whether End was called.
func (h *Holds) Ended() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ended > 0
}

// Patroni keeps Patroni from starting until release is called. why says for what it waits.
// With down, PostgreSQL is stopped for it, and has not crashed.
func (h *Holds) Patroni(down bool, why func() string) (release func()) {
	own := &hold{why, down}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds = append(h.holds, own)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.holds = slices.DeleteFunc(h.holds, func(other *hold) bool { return other == own })
	}
}

// Why says for what Patroni has to wait, or "".
func (h *Holds) Why() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.holds) == 0 {
		return ""
	}
	return h.holds[len(h.holds)-1].why()
}

// Down says whether PostgreSQL is stopped on purpose.
func (h *Holds) Down() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ended > 0 || slices.ContainsFunc(h.holds, func(own *hold) bool { return own.down })
}

// Restart notes that Patroni was asked to restart PostgreSQL, until done is called.
func (h *Holds) Restart() (done func()) {
	h.restarts.Add(1)
	return func() { h.restarts.Add(-1) }
}

// Restarting says whether Patroni was asked to restart PostgreSQL.
func (h *Holds) Restarting() bool { return h.restarts.Load() > 0 }

// start starts a process, unless this node has ended: a round of the reconciler that
// began before may end long after all was stopped.
func (h *Holds) start(ctx context.Context, p *supervisor.Process) error {
	h.starts.Lock()
	defer h.starts.Unlock()
	if h.Ended() {
		return nil
	}
	return p.Start(ctx)
}

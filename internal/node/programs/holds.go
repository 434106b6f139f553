package programs

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"pgha/supervisor"
)

// Holds records why managed processes are deliberately stopped or prevented from starting. The zero value lets them run.
type Holds struct {
	startMu  sync.Mutex // held while a process starts
	restarts atomic.Int32

	mu      sync.Mutex
	blocked int     // outstanding BlockStarts calls
	holds   []*hold // oldest first
}

// hold is one reason to delay Patroni's start.
type hold struct {
	reason func() string
	down   bool // PostgreSQL is deliberately stopped
}

// BlockStarts prevents all further starts because this node is shutting down or leaving the cluster. A process stopped afterwards
// stays stopped.
func (h *Holds) BlockStarts() {
	h.startMu.Lock()
	defer h.startMu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.blocked++
}

// UnblockStarts undoes one BlockStarts call, for a node that stays in the cluster after all. A shutdown requested meanwhile
// remains in effect.
func (h *Holds) UnblockStarts() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.blocked = max(0, h.blocked-1)
}

// StartsBlocked reports whether a BlockStarts call is in effect.
func (h *Holds) StartsBlocked() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.blocked > 0
}

// HoldPatroni prevents Patroni from starting until release is called. down means that PostgreSQL is deliberately stopped and has
// not crashed.
func (h *Holds) HoldPatroni(down bool, reason func() string) (release func()) {
	entry := &hold{reason, down}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds = append(h.holds, entry)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.holds = slices.DeleteFunc(h.holds, func(other *hold) bool { return other == entry })
	}
}

// Reason returns the reason of the most recent hold, or "".
func (h *Holds) Reason() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.holds) == 0 {
		return ""
	}
	return h.holds[len(h.holds)-1].reason()
}

// IsDownExpected reports whether PostgreSQL is deliberately stopped.
func (h *Holds) IsDownExpected() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.blocked > 0 || slices.ContainsFunc(h.holds, func(entry *hold) bool { return entry.down })
}

// BeginRestart marks a restart of PostgreSQL through Patroni as in progress until done is called.
func (h *Holds) BeginRestart() (done func()) {
	h.restarts.Add(1)
	return func() { h.restarts.Add(-1) }
}

// IsRestarting reports whether a requested restart of PostgreSQL is in progress.
func (h *Holds) IsRestarting() bool { return h.restarts.Load() > 0 }

// start starts p unless starts are blocked. A reconcile pass in flight can finish long after all processes were stopped.
func (h *Holds) start(ctx context.Context, p *supervisor.Process) error {
	h.startMu.Lock()
	defer h.startMu.Unlock()
	if h.StartsBlocked() {
		return nil
	}
	return p.Start(ctx)
}

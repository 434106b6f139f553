package repository

import (
	"sync"
	"time"
)

// Readiness tracks the nodes that are not known to have a usable repository.
type Readiness struct {
	mu      sync.Mutex
	retryAt map[string]time.Time // by unready node: earliest time to prepare it
}

// IsReady is true unless this daemon has marked the node unready.
func (r *Readiness) IsReady(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, unready := r.retryAt[name]
	return !unready
}

func (r *Readiness) markReady(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.retryAt, name)
}

// MarkUnready excludes a node's repository from archiving until it has been prepared again. That may happen after until, or at once if
// until is zero.
func (r *Readiness) MarkUnready(name string, until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.retryAt == nil {
		r.retryAt = map[string]time.Time{}
	}
	r.retryAt[name] = until
}

// CanPrepare reports whether the delay that [Readiness.MarkUnready] has set is over.
func (r *Readiness) CanPrepare(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().After(r.retryAt[name])
}

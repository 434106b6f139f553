// Package memo caches the results of pure functions.
package memo

import "sync"

// maxEntries bounds each cache. A node has a dozen certificates.
const maxEntries = 64

// Cache holds the results of a pure function. It is safe for concurrent use.
type Cache[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]V
}

// Get returns the cached value for key, or computes it. Errors are not cached.
func (r *Cache[K, V]) Get(key K, compute func() (V, error)) (V, error) {
	r.mu.Lock()
	v, ok := r.entries[key]
	r.mu.Unlock()
	if ok {
		return v, nil
	}
	v, err := compute()
	if err != nil {
		return v, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.entries == nil || len(r.entries) >= maxEntries {
		r.entries = map[K]V{}
	}
	r.entries[key] = v
	return v, nil
}

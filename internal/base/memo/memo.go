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
func (c *Cache[K, V]) Get(key K, compute func() (V, error)) (V, error) {
	c.mu.Lock()
	v, ok := c.entries[key]
	c.mu.Unlock()
	if ok {
		return v, nil
	}
	v, err := compute()
	if err != nil {
		return v, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) >= maxEntries {
		c.entries = map[K]V{}
	}
	c.entries[key] = v
	return v, nil
}

// Package memo spares a program that asks the same again and again the work of answering.
package memo

import "sync"

// most bounds what is kept of one kind. A node has a dozen certificates.
const most = 64

// Results are those of a function whose result depends on its input alone. They may be
// asked for from any goroutine.
type Results[K comparable, V any] struct {
	mu sync.Mutex
	of map[K]V
}

// Get returns what find has returned for that key, or has it found. A failure is not kept.
func (r *Results[K, V]) Get(key K, find func() (V, error)) (V, error) {
	r.mu.Lock()
	v, ok := r.of[key]
	r.mu.Unlock()
	if ok {
		return v, nil
	}
	v, err := find()
	if err != nil {
		return v, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.of == nil || len(r.of) >= most {
		r.of = map[K]V{}
	}
	r.of[key] = v
	return v, nil
}

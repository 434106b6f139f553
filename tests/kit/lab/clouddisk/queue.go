package clouddisk

import (
	"sync"
	"time"
)

// Burst is the idle time that a disk can make up for, so that a few requests to an idle disk wait only for its latency.
const Burst = 50 * time.Millisecond

// queue delays reads and writes in their order of arrival.
type queue struct {
	mu        sync.Mutex
	settings  settings
	changed   chan struct{} // closed when the settings change
	busyUntil time.Time
	usage     Usage
}

func newQueue() *queue { return &queue{changed: make(chan struct{})} }

func (q *queue) current() settings {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.settings
}

// apply makes the waiting requests queue again if s is new.
func (q *queue) apply(s settings) Usage {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s != q.settings {
		q.settings = s
		q.busyUntil = time.Time{}
		close(q.changed)
		q.changed = make(chan struct{})
	}
	return q.usage
}

// wait returns when the disk would have completed a request for so many bytes.
func (q *queue) wait(read, written int64) {
	for {
		done, changed := q.reserve(read + written)
		select {
		case <-changed:
		case <-done:
			q.count(read, written)
			return
		}
	}
}

// reserve appends a request to the queue. On a stalled disk, done is nil.
func (q *queue) reserve(bytes int64) (done <-chan time.Time, changed <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.settings.Stalled {
		return nil, q.changed
	}
	now := time.Now()
	backlog := max(q.busyUntil.Sub(now), -Burst) + q.settings.Limits.cost(bytes)
	q.busyUntil = now.Add(backlog)
	return time.After(max(backlog, 0) + q.settings.Limits.Latency), q.changed
}

func (q *queue) count(read, written int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.usage.Requests++
	q.usage.BytesRead += read
	q.usage.BytesWritten += written
}

// cost returns how long a request occupies the disk.
func (l Limits) cost(bytes int64) (d time.Duration) {
	if l.IOPS > 0 {
		d = time.Second / time.Duration(l.IOPS)
	}
	if l.BytesPerSecond > 0 {
		d = max(d, time.Duration(bytes*int64(time.Second)/l.BytesPerSecond))
	}
	return d
}

package web

import (
	"context"
	"sync"
	"time"

	"pgha/api"
)

// Source is the daemon behind the web UI. [api.Local] implements it.
type Source interface {
	Status(ctx context.Context) (api.Status, error)
	Events(ctx context.Context, since time.Time, limit int, follow bool, each func(api.Event)) error
	History(ctx context.Context) ([]api.Sample, error)
	Operate(ctx context.Context, kind string, req api.OperationRequest, result any, step func(string)) error
}

const (
	// statusTTL lets all browsers share a single query of the members.
	statusTTL = 900 * time.Millisecond
	// fetchTimeout bounds a daemon request. The daemon's own waits are short.
	fetchTimeout = 10 * time.Second
	historyTTL   = 4 * time.Second
	maxEvents    = 60
)

// snapshot is the daemon's status and events at a point in time.
type snapshot struct {
	fetchedAt time.Time
	status    api.Status
	events    []api.Event // newest first
	err       error       // from Status; if set, there is nothing to show
}

// statusCache caches the daemon's responses and coalesces concurrent status requests.
type statusCache struct {
	source Source

	mu        sync.Mutex
	last      snapshot
	lastGood  api.Status
	inFlight  chan struct{} // closed when the running refresh finishes; nil if idle
	history   []api.Sample
	historyAt time.Time
}

// get returns a snapshot that is at most statusTTL old.
func (c *statusCache) get(ctx context.Context) (snapshot, error) {
	c.mu.Lock()
	if time.Since(c.last.fetchedAt) < statusTTL {
		defer c.mu.Unlock()
		return c.last, c.last.err
	}
	done := c.inFlight
	if done == nil {
		done = make(chan struct{})
		c.inFlight = done
		// Other requests share the result, so the first caller must not cancel the refresh.
		go c.refresh(context.WithoutCancel(ctx), done)
	}
	c.mu.Unlock()
	select {
	case <-ctx.Done():
		return snapshot{}, ctx.Err()
	case <-done:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last, c.last.err
}

func (c *statusCache) refresh(ctx context.Context, done chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	var snap snapshot
	snap.status, snap.err = c.source.Status(ctx)
	// Events need no quorum, but may be missing while the node starts.
	_ = c.source.Events(ctx, time.Time{}, maxEvents, false, func(e api.Event) { snap.events = append([]api.Event{e}, snap.events...) })
	c.mu.Lock()
	defer c.mu.Unlock()
	snap.fetchedAt = time.Now()
	c.last, c.inFlight = snap, nil
	if snap.err == nil {
		c.lastGood = snap.status
	}
	close(done)
}

// samples returns the last hour's samples, cached for historyTTL.
func (c *statusCache) samples(ctx context.Context) []api.Sample {
	c.mu.Lock()
	h, at := c.history, c.historyAt
	c.mu.Unlock()
	if time.Since(at) < historyTTL {
		return h
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	fresh, err := c.source.History(ctx)
	if err != nil {
		return h // missing charts must not fail the page
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history, c.historyAt = fresh, time.Now()
	return fresh
}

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
func (w *statusCache) get(ctx context.Context) (snapshot, error) {
	w.mu.Lock()
	if time.Since(w.last.fetchedAt) < statusTTL {
		defer w.mu.Unlock()
		return w.last, w.last.err
	}
	done := w.inFlight
	if done == nil {
		done = make(chan struct{})
		w.inFlight = done
		// Other requests share the result, so the first caller must not cancel the refresh.
		go w.refresh(context.WithoutCancel(ctx), done)
	}
	w.mu.Unlock()
	select {
	case <-ctx.Done():
		return snapshot{}, ctx.Err()
	case <-done:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last, w.last.err
}

func (w *statusCache) refresh(ctx context.Context, done chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	var snap snapshot
	snap.status, snap.err = w.source.Status(ctx)
	// Events need no quorum, but may be missing while the node starts.
	_ = w.source.Events(ctx, time.Time{}, maxEvents, false, func(e api.Event) { snap.events = append([]api.Event{e}, snap.events...) })
	w.mu.Lock()
	defer w.mu.Unlock()
	snap.fetchedAt = time.Now()
	w.last, w.inFlight = snap, nil
	if snap.err == nil {
		w.lastGood = snap.status
	}
	close(done)
}

// samples returns the last hour's samples, cached for historyTTL.
func (w *statusCache) samples(ctx context.Context) []api.Sample {
	w.mu.Lock()
	h, at := w.history, w.historyAt
	w.mu.Unlock()
	if time.Since(at) < historyTTL {
		return h
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	fresh, err := w.source.History(ctx)
	if err != nil {
		return h // missing charts must not fail the page
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history, w.historyAt = fresh, time.Now()
	return fresh
}

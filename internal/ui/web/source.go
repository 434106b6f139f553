package web

import (
	"context"
	"sync"
	"time"

	"pgha/api"
)

// Source is the daemon that the page tells of. [api.Local] is one.
type Source interface {
	Status(ctx context.Context) (api.Status, error)
	Events(ctx context.Context, since time.Time, limit int, follow bool, each func(api.Event)) error
	History(ctx context.Context) ([]api.Sample, error)
	Operate(ctx context.Context, kind string, req api.OperationRequest, result any, step func(string)) error
}

const (
	// lookFresh is for how long what was read is shown to others who ask: the
	// members are asked once for all browsers together.
	lookFresh = 900 * time.Millisecond
	// lookTimeout bounds a look; the daemon itself waits for nobody for long.
	lookTimeout  = 10 * time.Second
	historyFresh = 4 * time.Second
	eventsShown  = 60
)

// look is what the daemon said at one moment.
type look struct {
	at     time.Time // when it was asked
	status api.Status
	events []api.Event // newest first
	err    error       // of the status: without it there is nothing to show
}

// watcher asks the daemon, one question at a time for all who want to know.
type watcher struct {
	from Source

	mu      sync.Mutex
	last    look
	good    api.Status    // the last that was read
	asking  chan struct{} // closed when the look under way has ended; nil: none
	history []api.Sample
	histAt  time.Time
}

// look returns what the daemon says now, or said a moment ago.
func (w *watcher) look(ctx context.Context) (look, error) {
	w.mu.Lock()
	if time.Since(w.last.at) < lookFresh {
		defer w.mu.Unlock()
		return w.last, w.last.err
	}
	done := w.asking
	if done == nil {
		done = make(chan struct{})
		w.asking = done
		// Whoever asked first may go away; the others wait for the same answer.
		go w.ask(context.WithoutCancel(ctx), done)
	}
	w.mu.Unlock()
	select {
	case <-ctx.Done():
		return look{}, ctx.Err()
	case <-done:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last, w.last.err
}

func (w *watcher) ask(ctx context.Context, done chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	var l look
	l.status, l.err = w.from.Status(ctx)
	// Events need no quorum, but may be missing while the node starts.
	_ = w.from.Events(ctx, time.Time{}, eventsShown, false, func(e api.Event) { l.events = append([]api.Event{e}, l.events...) })
	w.mu.Lock()
	defer w.mu.Unlock()
	l.at = time.Now()
	w.last, w.asking = l, nil
	if l.err == nil {
		w.good = l.status
	}
	close(done)
}

// measured returns the last hour's measurements, as they were some seconds ago.
func (w *watcher) measured(ctx context.Context) []api.Sample {
	w.mu.Lock()
	h, at := w.history, w.histAt
	w.mu.Unlock()
	if time.Since(at) < historyFresh {
		return h
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	now, err := w.from.History(ctx)
	if err != nil {
		return h // a page without curves is better than none
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history, w.histAt = now, time.Now()
	return now
}

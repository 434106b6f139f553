package metrics

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

var errReadTimeout = errors.New("the component does not answer")

// componentReader runs at most one Read of a component at a time.
type componentReader struct {
	component Component
	log       *slog.Logger
	descs     map[string]typedDesc

	mu       sync.Mutex
	inFlight *readCall // nil when idle
	lastErr  string    // last logged error
}

// readCall is a call of Component.Read that concurrent scrapes share.
type readCall struct {
	done    chan struct{} // closed once the fields below are set
	metrics []prometheus.Metric
	err     error
}

// collect returns the component's metrics, waiting at most until ctx is done. A Read that hangs, for example on a dead disk, is
// not called again until it returns, and its stale result is discarded.
func (r *componentReader) collect(ctx context.Context) []prometheus.Metric {
	r.mu.Lock()
	call := r.inFlight
	if call == nil {
		call = &readCall{done: make(chan struct{})}
		r.inFlight = call
		go r.read(call)
	}
	r.mu.Unlock()
	status := Recorder{descs: r.descs}
	select {
	case <-ctx.Done():
		r.logErrorChange(errReadTimeout)
		status.SetBool(scrapeOK, false, r.component.Name)
		return status.metrics
	case <-call.done:
		r.logErrorChange(call.err)
		status.SetBool(scrapeOK, call.err == nil, r.component.Name)
		return append(status.metrics, call.metrics...)
	}
}

func (r *componentReader) read(call *readCall) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	rec := Recorder{descs: r.descs}
	call.err = r.component.Read(ctx, &rec)
	call.metrics = rec.metrics
	if ctx.Err() != nil {
		call.metrics, call.err = nil, errReadTimeout
	}
	r.mu.Lock()
	r.inFlight = nil
	r.mu.Unlock()
	close(call.done)
}

// logErrorChange logs when an error appears, changes or clears.
func (r *componentReader) logErrorChange(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	r.mu.Lock()
	old := r.lastErr
	r.lastErr = text
	r.mu.Unlock()
	switch {
	case text == old:
	case text == "":
		r.log.Info("metrics are complete again", "part", r.component.Name)
	default:
		r.log.Warn("metrics are missing", "part", r.component.Name, "err", text)
	}
}

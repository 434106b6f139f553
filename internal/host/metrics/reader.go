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
func (a *componentReader) collect(ctx context.Context) []prometheus.Metric {
	a.mu.Lock()
	call := a.inFlight
	if call == nil {
		call = &readCall{done: make(chan struct{})}
		a.inFlight = call
		go a.read(call)
	}
	a.mu.Unlock()
	status := Recorder{descs: a.descs}
	select {
	case <-ctx.Done():
		a.logErrorChange(errReadTimeout)
		status.SetBool(scrapeOK, false, a.component.Name)
		return status.metrics
	case <-call.done:
		a.logErrorChange(call.err)
		status.SetBool(scrapeOK, call.err == nil, a.component.Name)
		return append(status.metrics, call.metrics...)
	}
}

func (a *componentReader) read(call *readCall) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	rec := Recorder{descs: a.descs}
	call.err = a.component.Read(ctx, &rec)
	if call.metrics = rec.metrics; ctx.Err() != nil {
		call.metrics, call.err = nil, errReadTimeout
	}
	a.mu.Lock()
	a.inFlight = nil
	a.mu.Unlock()
	close(call.done)
}

// logErrorChange logs when an error appears, changes or clears.
func (a *componentReader) logErrorChange(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	a.mu.Lock()
	old := a.lastErr
	a.lastErr = text
	a.mu.Unlock()
	switch {
	case text == old:
	case text == "":
		a.log.Info("metrics are complete again", "part", a.component.Name)
	default:
		a.log.Warn("metrics are missing", "part", a.component.Name, "err", text)
	}
}

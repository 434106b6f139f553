package metrics

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// errSilent says that a part has not answered in time.
var errSilent = errors.New("it does not answer")

// asked is a part with the question that is out, if any.
type asked struct {
	part  Part
	log   *slog.Logger
	descs map[string]described

	mu   sync.Mutex
	now  *question // nil while nobody asks
	told string    // the error that was logged last
}

// question is one call of a part's Read, for all who scrape meanwhile.
type question struct {
	done   chan struct{} // closed when what follows is there
	answer []prometheus.Metric
	err    error
}

// ask returns what the part says until ctx ends. One that hangs, as a look at a
// dead disk does, is not asked again before it has answered; what it says then is
// of the past and not served.
func (a *asked) ask(ctx context.Context) []prometheus.Metric {
	a.mu.Lock()
	q := a.now
	if q == nil {
		q = &question{done: make(chan struct{})}
		a.now = q
		go a.read(q)
	}
	a.mu.Unlock()
	ok := Answer{descs: a.descs}
	select {
	case <-ctx.Done():
		a.tell(errSilent)
		ok.Is(scrapeOK, false, a.part.Name)
		return ok.metrics
	case <-q.done:
		a.tell(q.err)
		ok.Is(scrapeOK, q.err == nil, a.part.Name)
		return append(ok.metrics, q.answer...)
	}
}

func (a *asked) read(q *question) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	answer := Answer{descs: a.descs}
	q.err = a.part.Read(ctx, &answer)
	if q.answer = answer.metrics; ctx.Err() != nil {
		q.answer, q.err = nil, errSilent
	}
	a.mu.Lock()
	a.now = nil
	a.mu.Unlock()
	close(q.done)
}

// tell logs an error when it appears or changes, and its end.
func (a *asked) tell(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	a.mu.Lock()
	old := a.told
	a.told = text
	a.mu.Unlock()
	switch {
	case text == old:
	case text == "":
		a.log.Info("metrics are complete again", "part", a.part.Name)
	default:
		a.log.Warn("metrics are missing", "part", a.part.Name, "err", text)
	}
}

package metrics

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// Timeout bounds a scrape. Components that take longer are omitted.
const Timeout = 2500 * time.Millisecond

// Registry gathers the metrics of a node.
type Registry struct {
	gatherers prometheus.Gatherers
	log       *slog.Logger
}

// New returns a registry for the components. renewals is nil on a node without a gate.
func New(log *slog.Logger, components []Component, renewals *Renewals) (*Registry, error) {
	log = log.With("component", "metrics")
	reg := prometheus.NewRegistry()
	all := []prometheus.Collector{newCollector(log, components), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})}
	if renewals != nil {
		all = append(all, renewals)
	}
	for _, c := range all {
		if err := reg.Register(c); err != nil {
			return nil, err // already names the metric
		}
	}
	return &Registry{gatherers: prometheus.Gatherers{reg, prometheus.GathererFunc(gatherEtcdMetrics)}, log: log}, nil
}

// Handler returns the scrape handler. Invalid metrics are omitted and logged. A client disconnect is not logged, because it would
// be logged once per metric.
func (r *Registry) Handler() http.Handler {
	h := promhttp.HandlerFor(r.gatherers, promhttp.HandlerOpts{
		ErrorLog: slog.NewLogLogger(r.log.Handler(), slog.LevelWarn), ErrorHandling: promhttp.ContinueOnError,
		DisableCompression: true,
	})
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { h.ServeHTTP(&quietWriter{ResponseWriter: w}, req) })
}

// quietWriter discards writes without an error after the client has disconnected.
type quietWriter struct {
	http.ResponseWriter
	disconnected bool
}

func (w *quietWriter) Write(data []byte) (int, error) {
	if !w.disconnected {
		_, err := w.ResponseWriter.Write(data)
		w.disconnected = err != nil
	}
	return len(data), nil
}

// gatherEtcdMetrics returns etcd's metrics from the global registry, except its debugging metrics.
func gatherEtcdMetrics() ([]*dto.MetricFamily, error) {
	all, err := prometheus.DefaultGatherer.Gather()
	return slices.DeleteFunc(all, func(f *dto.MetricFamily) bool {
		return !strings.HasPrefix(f.GetName(), "etcd_") || strings.HasPrefix(f.GetName(), "etcd_debugging_")
	}), err
}

// Component is a source of metrics that is read on every scrape.
type Component struct {
	Name string // label value in pgha_scrape_ok
	// Read records the current values. Values set before an error are still served. Calls never overlap, but may outlast the scrape.
	Read func(context.Context, *Recorder) error
}

// Recorder receives the values of a component.
type Recorder struct {
	descs   map[string]typedDesc
	metrics []prometheus.Metric
}

// Set records the value of a metric from [Families]. Label values are given in declaration order.
func (r *Recorder) Set(name string, value float64, labels ...string) {
	d, ok := r.descs[name]
	if !ok {
		d.desc = prometheus.NewDesc(name, "Not described: see Families.", nil, nil) // reported as a scrape error
	}
	for i := range labels { // database names may be invalid UTF-8
		labels[i] = strings.ToValidUTF8(labels[i], "\uFFFD")
	}
	m, err := prometheus.NewConstMetric(d.desc, d.kind, value, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(d.desc, err)
	}
	r.metrics = append(r.metrics, m)
}

// SetBool is Set with 1 for true and 0 for false.
func (r *Recorder) SetBool(name string, on bool, labels ...string) {
	value := 0.0
	if on {
		value = 1
	}
	r.Set(name, value, labels...)
}

// SetEnum records a series per state: 1 for current and 0 for the others.
func (r *Recorder) SetEnum(name, current string, states ...string) {
	for _, s := range states {
		r.SetBool(name, s == current, s)
	}
}

// typedDesc is a Family in client_golang's form.
type typedDesc struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

// collector reads all components concurrently.
type collector struct {
	descs   map[string]typedDesc
	readers []*componentReader
}

func newCollector(log *slog.Logger, components []Component) *collector {
	b := &collector{descs: map[string]typedDesc{}}
	for _, f := range Families() {
		if f.Name == renewalsTotal || f.Name == renewalDuration {
			continue // collected by Renewals
		}
		d := typedDesc{desc: prometheus.NewDesc(f.Name, f.Help, f.Labels, nil), kind: prometheus.GaugeValue}
		if f.Type == Counter {
			d.kind = prometheus.CounterValue
		}
		b.descs[f.Name] = d
	}
	for _, p := range components {
		b.readers = append(b.readers, &componentReader{component: p, log: log, descs: b.descs})
	}
	return b
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		out <- d.desc
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, p := range c.readers {
		wg.Go(func() {
			for _, m := range p.collect(ctx) {
				out <- m
			}
		})
	}
	wg.Wait()
}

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

package metrics

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// Timeout bounds a scrape. What a part has not answered by then is left out of it.
const Timeout = 2500 * time.Millisecond

// Registry holds the parts of a node.
type Registry struct {
	gatherers prometheus.Gatherers
	log       *slog.Logger
}

// New makes a registry of the parts, and of the gate's heartbeats where there is a
// gate (or nil).
func New(log *slog.Logger, parts []Part, beats *Heartbeats) (*Registry, error) {
	log = log.With("component", "metrics")
	reg := prometheus.NewRegistry()
	all := []prometheus.Collector{newBoard(log, parts), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})}
	if beats != nil {
		all = append(all, beats)
	}
	for _, c := range all {
		if err := reg.Register(c); err != nil {
			return nil, err // it names the metric
		}
	}
	return &Registry{gatherers: prometheus.Gatherers{reg, prometheus.GathererFunc(etcdFamilies)}, log: log}, nil
}

// Handler answers scrapes. A metric that cannot be right takes itself out of the
// answer and is logged. A client that has gone is not: it would be, once a metric.
func (r *Registry) Handler() http.Handler {
	h := promhttp.HandlerFor(r.gatherers, promhttp.HandlerOpts{
		ErrorLog: slog.NewLogLogger(r.log.Handler(), slog.LevelWarn), ErrorHandling: promhttp.ContinueOnError,
		DisableCompression: true,
	})
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { h.ServeHTTP(&patient{ResponseWriter: w}, req) })
}

// patient takes what is written after its client has gone, too.
type patient struct {
	http.ResponseWriter
	gone bool
}

func (p *patient) Write(data []byte) (int, error) {
	if !p.gone {
		_, err := p.ResponseWriter.Write(data)
		p.gone = err != nil
	}
	return len(data), nil
}

// etcdFamilies are etcd's own metrics, which it puts into the process's global
// registry. What it measures for its developers is left out.
func etcdFamilies() ([]*dto.MetricFamily, error) {
	all, err := prometheus.DefaultGatherer.Gather()
	var out []*dto.MetricFamily
	for _, f := range all {
		if name := f.GetName(); strings.HasPrefix(name, "etcd_") && !strings.HasPrefix(name, "etcd_debugging_") {
			out = append(out, f)
		}
	}
	return out, err
}

// Part is a part of the node that is asked in each scrape.
type Part struct {
	Name string // the label of pgha_scrape_ok
	// Read sets what it knows. With an error, what it has set so far is served all
	// the same. It is called once at a time, and may come to its end after the
	// scrape has.
	Read func(context.Context, *Answer) error
}

// Answer takes the values of a part.
type Answer struct {
	descs   map[string]described
	metrics []prometheus.Metric
}

// Set gives a metric of [Families] its value, with the values of its labels in
// their order.
func (a *Answer) Set(name string, value float64, labels ...string) {
	d, ok := a.descs[name]
	if !ok {
		d.desc = prometheus.NewDesc(name, "Not described: see Families.", nil, nil) // the scrape's errors tell
	}
	for i := range labels { // a database may have any name
		labels[i] = strings.ToValidUTF8(labels[i], "\uFFFD")
	}
	m, err := prometheus.NewConstMetric(d.desc, d.kind, value, labels...)
	if err != nil {
		m = prometheus.NewInvalidMetric(d.desc, err)
	}
	a.metrics = append(a.metrics, m)
}

// Is is Set for a metric that is 1 while something holds, and 0 otherwise.
func (a *Answer) Is(name string, holds bool, labels ...string) {
	value := 0.0
	if holds {
		value = 1
	}
	a.Set(name, value, labels...)
}

// OneOf sets a metric for each of the states that something can have: 1 for the one
// that it has.
func (a *Answer) OneOf(name, is string, states ...string) {
	for _, s := range states {
		a.Is(name, s == is, s)
	}
}

// described is a family as client_golang wants it.
type described struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

// board asks all parts at once.
type board struct {
	log   *slog.Logger
	descs map[string]described
	parts []*asked
}

func newBoard(log *slog.Logger, parts []Part) *board {
	b := &board{log: log, descs: map[string]described{}}
	for _, f := range Families() {
		if f.Name == heartbeats || f.Name == heartbeatDuration {
			continue // counted as they come
		}
		d := described{desc: prometheus.NewDesc(f.Name, f.Help, f.Labels, nil), kind: prometheus.GaugeValue}
		if f.Type == Counter {
			d.kind = prometheus.CounterValue
		}
		b.descs[f.Name] = d
	}
	for _, p := range parts {
		b.parts = append(b.parts, &asked{part: p, log: log, descs: b.descs})
	}
	return b
}

// Describe implements prometheus.Collector.
func (b *board) Describe(out chan<- *prometheus.Desc) {
	for _, d := range b.descs {
		out <- d.desc
	}
}

// Collect implements prometheus.Collector.
func (b *board) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	var all sync.WaitGroup
	for _, p := range b.parts {
		all.Go(func() {
			for _, m := range p.ask(ctx) {
				out <- m
			}
		})
	}
	all.Wait()
}

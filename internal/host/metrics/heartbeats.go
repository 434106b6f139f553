package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Heartbeats counts those of a gate as they come.
type Heartbeats struct {
	took    prometheus.Histogram
	results *prometheus.CounterVec
}

// The results of a heartbeat.
const (
	BeatOK      = "ok"
	BeatFailed  = "failed"  // etcd did not answer in time
	BeatRefused = "refused" // something else had changed first
)

// NewHeartbeats returns a collector without heartbeats.
func NewHeartbeats() *Heartbeats {
	h := &Heartbeats{}
	for _, f := range Families() {
		switch f.Name {
		case heartbeatDuration:
			// Up to the longest promise: 2 ms on a good disk, 15 s in the profile wide.
			h.took = prometheus.NewHistogram(prometheus.HistogramOpts{Name: f.Name, Help: f.Help, Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 6, 15}})
		case heartbeats:
			h.results = prometheus.NewCounterVec(prometheus.CounterOpts{Name: f.Name, Help: f.Help}, f.Labels)
		}
	}
	for _, r := range []string{BeatOK, BeatFailed, BeatRefused} {
		h.results.WithLabelValues(r) // a rate needs the 0
	}
	return h
}

// Beat counts one. Only the time of those that went through is measured.
func (h *Heartbeats) Beat(result string, took time.Duration) {
	h.results.WithLabelValues(result).Inc()
	if result == BeatOK {
		h.took.Observe(took.Seconds())
	}
}

// Describe implements prometheus.Collector.
func (h *Heartbeats) Describe(out chan<- *prometheus.Desc) {
	h.took.Describe(out)
	h.results.Describe(out)
}

// Collect implements prometheus.Collector.
func (h *Heartbeats) Collect(out chan<- prometheus.Metric) {
	h.took.Collect(out)
	h.results.Collect(out)
}

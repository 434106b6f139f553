package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Renewals collects metrics on the gate's lease renewals.
type Renewals struct {
	duration prometheus.Histogram
	results  *prometheus.CounterVec
}

// The results of a lease renewal.
const (
	RenewalOK      = "ok"
	RenewalFailed  = "failed"  // etcd did not answer in time
	RenewalRefused = "refused" // another node is the gate owner or leader
)

// NewRenewals returns a collector with all counters at zero.
func NewRenewals() *Renewals {
	h := &Renewals{}
	for _, f := range Families() {
		switch f.Name {
		case renewalDuration:
			// The buckets range from a good disk (2 ms) to the longest write lease (15 s in the wide profile).
			h.duration = prometheus.NewHistogram(prometheus.HistogramOpts{Name: f.Name, Help: f.Help,
				Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 6, 15}})
		case renewalsTotal:
			h.results = prometheus.NewCounterVec(prometheus.CounterOpts{Name: f.Name, Help: f.Help}, f.Labels)
		}
	}
	for _, r := range []string{RenewalOK, RenewalFailed, RenewalRefused} {
		h.results.WithLabelValues(r) // rate() needs an initial 0
	}
	return h
}

// Observe counts a renewal, and records its duration if it succeeded.
func (r *Renewals) Observe(result string, elapsed time.Duration) {
	r.results.WithLabelValues(result).Inc()
	if result == RenewalOK {
		r.duration.Observe(elapsed.Seconds())
	}
}

// Describe implements prometheus.Collector.
func (r *Renewals) Describe(out chan<- *prometheus.Desc) {
	r.duration.Describe(out)
	r.results.Describe(out)
}

// Collect implements prometheus.Collector.
func (r *Renewals) Collect(out chan<- prometheus.Metric) {
	r.duration.Collect(out)
	r.results.Collect(out)
}

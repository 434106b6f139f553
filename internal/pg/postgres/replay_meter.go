package postgres

import (
	"slices"
	"sync"
	"time"
)

const (
	// rateSamples in a row show that replay works at its limit. laggingSamples show that the cause is no short burst.
	rateSamples, laggingSamples = 4, 11
	// rateLifetime limits the effect of a cache that was cold, or of a disk that was busy.
	rateLifetime = time.Hour
)

// ReplayMeter estimates how long a standby needs for its waiting WAL, because a megabyte can take a millisecond or a minute. It uses
// only positions and the local monotonic clock: the time of the last commit would make an idle primary look like lag.
// The zero value is ready for use by any goroutine.
type ReplayMeter struct {
	mu   sync.Mutex
	last Probe
	// behind has the latest probes at which replay had advanced, and whose received WAL is still not replayed.
	behind     []Probe
	rate       float64 // bytes a second; 0 if unknown
	measuredAt time.Duration
}

// Add records the probe of a standby. Call it once a second.
func (m *ReplayMeter) Add(p Probe) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p.Kind != Recovery || p.ReplayedLSN == 0 {
		return
	}
	if p.PID != m.last.PID || p.At-m.measuredAt > rateLifetime {
		m.behind, m.rate, m.measuredAt = nil, 0, p.At
	}
	hasAdvanced := p.ReplayedLSN > m.last.ReplayedLSN
	m.last = p
	if !hasAdvanced { // a pause, a reader or an incomplete record says nothing about the rate
		return
	}
	m.behind = slices.DeleteFunc(append(m.behind, p), func(earlier Probe) bool { return earlier.ReceivedLSN <= p.ReplayedLSN })
	m.behind = m.behind[max(0, len(m.behind)-laggingSamples):]
	if len(m.behind) >= rateSamples {
		m.rate, m.measuredAt = medianReplayRate(m.behind), p.At
	}
}

// medianReplayRate is not distorted by one wait, or by the padding of a switched segment.
func medianReplayRate(probes []Probe) float64 {
	var rates []float64
	for i, p := range probes[1:] {
		rates = append(rates, float64(p.ReplayedLSN-probes[i].ReplayedLSN)/(p.At-probes[i].At).Seconds())
	}
	slices.Sort(rates)
	return rates[len(rates)/2]
}

// Estimate returns the time for backlog bytes, or 0 if replay has not been at its limit lately.
func (m *ReplayMeter) Estimate(backlog uint64) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.estimate(backlog)
}

// Lag returns the time for the waiting WAL, or 0 unless replay has worked for ten seconds without catching up.
func (m *ReplayMeter) Lag() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.behind) < laggingSamples {
		return 0
	}
	return m.estimate(m.last.ReceivedLSN - m.last.ReplayedLSN)
}

func (m *ReplayMeter) estimate(backlog uint64) time.Duration {
	if m.rate == 0 {
		return 0
	}
	return time.Duration(float64(backlog)/m.rate) * time.Second
}

package programs

import (
	"slices"
	"sync"
	"time"

	"pgha/internal/base/procstat"
	"pgha/internal/pg/pgprogress"
)

// A late Patroni either hangs or waits for a CPU. A restart repairs the first, but prolongs the second: Patroni's start needs far more
// CPU time than a promotion.

const (
	demandInterval = 100 * time.Millisecond
	demandWindow   = 5 * time.Second
	// minDemandSpan keeps a single sample from deciding.
	minDemandSpan = time.Second
	// maxStarvedFor limits the failed health checks of a starved Patroni, because on a saturated host a hung one may wait for a CPU too.
	maxStarvedFor = 2 * StartTimeout
)

type demandSample struct {
	at time.Time
	procstat.Demand
}

// decideStarved reports whether a process was runnable, yet not running, for a fifth of the sampled time. A blocked or stopped process
// is not runnable, and one in an endless loop runs.
func decideStarved(samples []demandSample) bool {
	if len(samples) == 0 {
		return false
	}
	var runnable time.Duration
	for i := 1; i < len(samples); i++ {
		if samples[i].Runnable {
			runnable += samples[i].at.Sub(samples[i-1].at)
		}
	}
	first, last := samples[0], samples[len(samples)-1]
	span := last.at.Sub(first.at)
	running := max(last.CPU-first.CPU, 0)
	return span >= minDemandSpan && runnable-running >= span/5
}

// demandHistory holds the samples of one process within demandWindow.
type demandHistory struct {
	mu      sync.Mutex
	pid     int
	samples []demandSample
}

// SamplePatroniStarved samples Patroni's demand for CPU time, and reports whether the recent samples show starvation. Call it
// several times a second from when Patroni begins to be late; a punctual Patroni thus costs nothing.
func (m *Manager) SamplePatroniStarved() bool {
	pid := m.Patroni.Status().PID
	h := &m.patroniDemand
	h.mu.Lock()
	defer h.mu.Unlock()
	if pid != h.pid {
		h.pid, h.samples = pid, nil
	}
	now := time.Now()
	h.samples = slices.DeleteFunc(h.samples, func(s demandSample) bool { return now.Sub(s.at) > demandWindow })
	if len(h.samples) == 0 || now.Sub(h.samples[len(h.samples)-1].at) >= demandInterval {
		if demand, err := procstat.ReadDemand(pid); err == nil {
			h.samples = append(h.samples, demandSample{now, demand})
		}
	}
	return decideStarved(h.samples)
}

// spareStarvedPatroni keeps the supervisor from killing a Patroni that fails its health checks for lack of CPU time, or while
// the disk of its copy pauses.
func (m *Manager) spareStarvedPatroni(unhealthyFor time.Duration) bool {
	isCopying := m.n.Work(m.n.Config.Name).Kind == pgprogress.Transfer
	return unhealthyFor < maxStarvedFor && (isCopying || m.SamplePatroniStarved())
}

package telemetry

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

const (
	sampleInterval = 5 * time.Second
	maxSamples     = int(time.Hour / sampleInterval)
)

// measurement is a sample plus fields that only this node uses.
type measurement struct {
	api.Sample
	primaryLSN uint64 // set on a replica; 0 if unknown
	usage      api.Usage
}

// history keeps the samples of the last hour, oldest first.
type history struct {
	mu      sync.Mutex
	samples []measurement
}

func (h *history) add(s measurement) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.samples) == maxSamples {
		h.samples = slices.Delete(h.samples, 0, 1)
	}
	h.samples = append(h.samples, s)
}

// samples returns the local samples of the last hour, 5 seconds apart, oldest first. They are lost when the daemon restarts.
func (t *Telemetry) samples() []measurement {
	t.history.mu.Lock()
	defer t.history.mu.Unlock()
	return slices.Clone(t.history.samples)
}

// historyHandler answers with the samples; [] before the first sample.
func (t *Telemetry) historyHandler(w http.ResponseWriter, _ *http.Request) {
	api.Reply(w, append([]measurement{}, t.samples()...), nil)
}

// historyJob fills the history.
func (t *Telemetry) historyJob() schedule.Job {
	var last postgres.Stats
	sample := func(ctx context.Context) error {
		var s measurement
		s, last = t.takeSample(ctx, last)
		s.usage = t.sampleUsage(last)
		t.history.add(s)
		return nil
	}
	return schedule.Job{Name: "keep a history", Every: sampleInterval, Run: sample}
}

// takeSample measures this node. last holds PostgreSQL's statistics from the previous sample, or is zero; the current statistics
// are returned.
func (t *Telemetry) takeSample(ctx context.Context, last postgres.Stats) (measurement, postgres.Stats) {
	s := measurement{Sample: api.Sample{At: time.Now(), Commits: -1, Active: -1, LagBytes: -1, BeatMS: -1}}
	if !t.parts.Keeper.IsInstalled() {
		return s, last
	}
	s.setRenewalLatency(t.parts.Keeper.Status())
	p := t.parts.Watcher.Latest()
	switch p.Kind {
	case postgres.Primary:
		s.Role, s.LagBytes = api.Primary, maxReplicaLag(p.Replicas, t.n.Peers.RecentReports())
	case postgres.Recovery:
		reports := t.n.Peers.RecentReports()
		s.Role, s.LagBytes, s.primaryLSN = api.Replica, receiveLag(p.ReplayedLSN, reports), primaryLSN(reports)
	default:
		return s, postgres.Stats{} // PostgreSQL would not answer
	}
	stats, err := t.parts.Keeper.Stats.Stats(ctx)
	if err != nil {
		t.n.Log.Debug("no statistics for the history", "err", err)
		return s, postgres.Stats{}
	}
	s.Active, s.Commits = stats.Connections.Active, commitRate(last, stats)
	s.Waits = api.Waits(stats.Waits)
	t.parts.Databases.MaintainSlots(ctx, p, last.Slots, stats.Slots)
	return s, stats
}

func (m *measurement) setRenewalLatency(g gate.Status) {
	if g.Self && g.Beat > 0 {
		m.BeatMS = float64(g.Beat.Microseconds()) / 1000
	}
}

// commitRate returns the commits per second between two samples, or -1 if unknown.
func commitRate(from, to postgres.Stats) float64 {
	elapsed := to.At.Sub(from.At).Seconds()
	if from.At.IsZero() || elapsed <= 0 || to.Commits < from.Commits { // the statistics were reset
		return -1
	}
	return float64(to.Commits-from.Commits) / elapsed
}

// maxReplicaLag returns the replay lag of the slowest replica, or -1 if there is none.
func maxReplicaLag(replicas []postgres.Replica, reports map[string]api.Report) int64 {
	lag := int64(-1)
	for _, r := range replicas {
		if r.State == "streaming" || r.State == "catchup" {
			lag = max(lag, r.LagBytes+int64(reports[r.Name].Postgres.Unreplayed))
		}
	}
	return lag
}

// receiveLag returns how many bytes received is behind the primary's last reported WAL position, or -1 if either is unknown.
func receiveLag(received uint64, reports map[string]api.Report) int64 {
	written := primaryLSN(reports)
	if written == 0 || received == 0 {
		return -1
	}
	return max(int64(written)-int64(received), 0)
}

// primaryLSN returns the primary's last reported WAL position, or 0 if no primary has answered recently.
func primaryLSN(reports map[string]api.Report) uint64 {
	written := uint64(0)
	for _, r := range reports {
		if r.Postgres.Role == api.Primary {
			written = max(written, r.Postgres.LSN)
		}
	}
	return written
}

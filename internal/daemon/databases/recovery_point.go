package databases

import (
	"context"
	"net/http"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// A remote replica reads its own clock and then asks the primary for its flush position. Once the replica has flushed that
// position, it has every commit that was acknowledged before that time. Commits with synchronous_commit=off count from their flush.

const (
	// PathFlushPosition is not a task, because each task makes an idle node poll faster.
	PathFlushPosition = "/v1/flush-position"

	flushSampleInterval       = 500 * time.Millisecond
	recoveryPointSaveInterval = 10 * time.Second
	maxFlushSamples           = 4096
)

// flushSample is a flush position that the primary reported after At.
type flushSample struct {
	At       time.Time `json:"at,omitzero"` // by the replica's clock
	SystemID string    `json:"system_id"`
	Timeline int       `json:"timeline"`
	LSN      uint64    `json:"lsn"`
}

// ServeFlushPosition answers only on the serving primary: a replaced primary does not know its successor's commits.
func (m *Manager) ServeFlushPosition(w http.ResponseWriter, r *http.Request) {
	if m != nil { // nil on a witness
		l, err := m.n.Leadership(r.Context())
		if p := m.deps.Watcher.ProbeNow(r.Context()); err == nil && l.Serving() == m.n.Config.Name && p.FlushLSN != 0 {
			api.Reply(w, flushSample{SystemID: patroni.SystemID(m.n.Config.Postgres.DataDir), Timeline: p.Timeline, LSN: p.FlushLSN}, nil)
			return
		}
	}
	api.Reply(w, nil, cluster.Errorf(cluster.CodeUnavailable, "this node is not the primary"))
}

// decideRecoveryPoint returns the index of the newest sample that the replica has flushed, or -1. Positions are comparable only
// within a timeline. A probe does not read timeline and position atomically, so the previous probe must confirm the timeline.
func decideRecoveryPoint(samples []flushSample, systemID string, previous, p postgres.Probe) int {
	if !previous.Streaming || !p.Streaming || previous.Timeline != p.Timeline {
		return -1
	}
	for i, s := range slices.Backward(samples) {
		if s.SystemID == systemID && s.Timeline == p.Timeline && s.LSN <= p.ReceivedLSN {
			return i
		}
	}
	return -1
}

// appendSample drops every second sample of a full list, which only makes the recovery point advance in larger steps.
func appendSample(samples []flushSample, s flushSample) []flushSample {
	if len(samples) == maxFlushSamples {
		for i := range maxFlushSamples / 2 {
			samples[i] = samples[2*i]
		}
		samples = samples[:maxFlushSamples/2]
	}
	return append(samples, s)
}

// recoveryPointJob maintains the recovery point while this node is remote or follows a primary in another site.
func (m *Manager) recoveryPointJob() schedule.Job {
	t := &recoveryPointTracker{m: m}
	return schedule.Job{Name: "track the recovery point", While: t.applies, Every: flushSampleInterval, Run: t.advance, Stop: t.save}
}

type recoveryPointTracker struct {
	m            *Manager
	loaded       bool
	point, saved flushSample
	savedAt      time.Time
	samples      []flushSample // which the replica has not reached yet
}

// applies also holds after the last remote node has left, until the point is cleared.
func (t *recoveryPointTracker) applies() bool {
	return cluster.HasSites(t.m.n.World().Members) || !t.point.At.IsZero()
}

func (t *recoveryPointTracker) advance(ctx context.Context) error {
	m := t.m
	if !t.loaded {
		t.load()
	}
	w, self, previous := m.n.World(), m.n.Config.Name, m.deps.Watcher.Latest()
	primary, err := m.n.Member(w.View.Leader)
	switch {
	case err != nil: // without a primary, the earlier samples can still be reached
	case previous.Kind == postgres.Primary, !w.IsRemote(self) && primary.SiteName() == w.SiteOf(self):
		t.point, t.samples = flushSample{}, nil
	default:
		if s, err := m.sampleFlushPosition(ctx, primary); err == nil {
			t.samples = appendSample(t.samples, s)
		}
	}
	if len(t.samples) > 0 {
		systemID := patroni.SystemID(m.n.Config.Postgres.DataDir)
		if i := decideRecoveryPoint(t.samples, systemID, previous, m.deps.Watcher.ProbeNow(ctx)); i >= 0 {
			t.point, t.samples = t.samples[i], t.samples[i+1:]
		}
	}
	m.setRecoveryPoint(t.point)
	if t.saved.At.IsZero() || time.Since(t.savedAt) >= recoveryPointSaveInterval {
		t.save()
	}
	return nil
}

func (t *recoveryPointTracker) load() {
	if fsx.ReadJSON(t.m.n.Paths.RecoveryPoint(), &t.saved) != nil {
		t.saved = flushSample{}
	}
	t.point, t.loaded = t.saved, true
	t.m.setRecoveryPoint(t.point)
}

func (t *recoveryPointTracker) save() {
	if t.point == t.saved {
		return
	}
	if err := fsx.UpdateJSON(t.m.n.Paths.RecoveryPoint(), t.point, 0o600); err != nil {
		t.m.n.Log.Warn("cannot save the recovery point", "err", err)
	}
	t.saved, t.savedAt = t.point, time.Now()
}

func (m *Manager) sampleFlushPosition(ctx context.Context, primary cluster.Member) (s flushSample, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	asked := time.Now()
	err = m.n.Peers.Call(ctx, http.MethodGet, primary.APIAddr(), PathFlushPosition, nil, &s)
	s.At = asked
	return s, err
}

func (m *Manager) setRecoveryPoint(s flushSample) { m.recoveryPoint.Store(&s) }

// RecoveryPoint returns the value for [api.Report], or zero if there is none.
func (m *Manager) RecoveryPoint() time.Time {
	if s := m.recoveryPoint.Load(); s != nil && !s.At.IsZero() && s.isIn(m.n.Config.Postgres.DataDir, m.deps.Watcher.Latest()) {
		now := time.Now()
		return redate(s.At, now, now.Sub(s.At))
	}
	return time.Time{}
}

// redate returns the time of a sample by the present clock. After a step back, its own date would promise later commits.
// elapsed is monotonic, unless the sample was read from its file. Then a future date is all that shows a step, and the result is zero.
func redate(at, now time.Time, elapsed time.Duration) time.Time {
	if elapsed < 0 {
		return time.Time{}
	}
	if actual := now.Round(0).Add(-elapsed); at.Sub(actual) > time.Second {
		return actual
	}
	return at
}

// isIn reports whether a data directory still has the sampled position. The directory may have been replaced since.
func (s flushSample) isIn(dir string, p postgres.Probe) bool {
	hasReceived := p.Timeline >= s.Timeline && p.ReceivedLSN >= s.LSN
	return patroni.SystemID(dir) == s.SystemID && (hasReceived || pgdata.SegmentsReach(dir, uint32(s.Timeline), s.LSN))
}

package daemon

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

const (
	// sampleEvery is the time between two samples of the history.
	sampleEvery = 5 * time.Second
	// samplesKept is how many there are of the last hour.
	samplesKept = int(time.Hour / sampleEvery)
)

// measurement is a sample with what only this node needs of it.
type measurement struct {
	api.Sample
	head uint64 // on a replica, how far the primary has written WAL; 0 when not known
}

// history keeps the samples of the last hour, oldest first.
type history struct {
	mu      sync.Mutex
	samples []measurement
}

func (h *history) add(s measurement) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.samples) == samplesKept {
		h.samples = slices.Delete(h.samples, 0, 1)
	}
	h.samples = append(h.samples, s)
}

// History returns the samples of the last hour, one in 5 seconds, oldest first.
// They begin with the daemon. It asks nobody.
func (n *Daemon) History() []measurement {
	n.history.mu.Lock()
	defer n.history.mu.Unlock()
	return slices.Clone(n.history.samples)
}

// historyHandler answers with [Daemon.History]; [] before the first sample.
func (n *Daemon) historyHandler(w http.ResponseWriter, _ *http.Request) {
	api.Reply(w, append([]measurement{}, n.History()...), nil)
}

// sampleLoop fills the history.
func (n *Daemon) sampleLoop(ctx context.Context) error {
	var last postgres.Stats
	for {
		var s measurement
		s, last = n.sample(ctx, last)
		if ctx.Err() != nil {
			return nil
		}
		n.history.add(s)
		if !node.Sleep(ctx, sampleEvery) {
			return nil
		}
	}
}

// sample looks at this node now. last are PostgreSQL's statistics of the sample
// before, zero if it had none; it returns those of this one.
func (n *Daemon) sample(ctx context.Context, last postgres.Stats) (measurement, postgres.Stats) {
	s := measurement{Sample: api.Sample{At: time.Now(), Commits: -1, Active: -1, LagBytes: -1, BeatMS: -1}}
	if n.keeper == nil {
		return s, last
	}
	s.beat(n.keeper.Status())
	p := n.watcher.Latest()
	switch p.Kind {
	case postgres.Primary:
		s.Role, s.LagBytes = api.Primary, furthestBehind(p.Replicas)
	case postgres.Recovery:
		reports := n.Peers.Lately()
		s.Role, s.LagBytes, s.head = api.Replica, behind(p.ReceivedLSN, reports), head(reports)
	default:
		return s, postgres.Stats{} // it would not answer
	}
	now, err := n.keeper.Stats.Stats(ctx)
	if err != nil {
		n.Log.Debug("no statistics for the history", "err", err)
		return s, postgres.Stats{}
	}
	s.Active, s.Commits = now.Connections.Active, perSecond(last, now)
	n.databases.KeepSlots(ctx, p, last.Slots, now.Slots)
	return s, now
}

func (s *measurement) beat(g gate.Status) {
	if g.Self && g.Beat > 0 {
		s.BeatMS = float64(g.Beat.Microseconds()) / 1000
	}
}

// perSecond is how many commits there were in a second between two looks; -1 when
// that is not known.
func perSecond(from, to postgres.Stats) float64 {
	took := to.At.Sub(from.At).Seconds()
	if from.At.IsZero() || took <= 0 || to.Commits < from.Commits { // they were reset
		return -1
	}
	return float64(to.Commits-from.Commits) / took
}

// furthestBehind is the lag of the slowest of a primary's replicas; -1 for none.
func furthestBehind(replicas []postgres.Replica) int64 {
	lag := int64(-1)
	for _, r := range replicas {
		if r.State == "streaming" || r.State == "catchup" {
			lag = max(lag, r.LagBytes)
		}
	}
	return lag
}

// behind is how many bytes a replica that has received as much lacks of what the
// primary has written by its own node's last report; -1 when no primary has
// answered lately.
func behind(received uint64, reports map[string]api.Report) int64 {
	written := head(reports)
	if written == 0 || received == 0 {
		return -1
	}
	return max(int64(written)-int64(received), 0)
}

// head is how far the primary had written WAL when it last answered; 0 when none has
// lately.
func head(reports map[string]api.Report) uint64 {
	written := uint64(0)
	for _, r := range reports {
		if r.Postgres.Role == api.Primary {
			written = max(written, r.Postgres.LSN)
		}
	}
	return written
}

package hostevents

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/azure"
	"pgha/internal/base/poll"
)

// poller is the job that reads and approves events.
type poller struct {
	*Manager
	source      azureSource
	lastSuccess time.Time // or the first attempt; zero while the setting is off
	timeout     time.Duration
}

// applies remains true after the setting is turned off, until run has dropped the notices and the failure.
func (p *poller) applies() bool {
	return p.isEnabled() || !p.lastSuccess.IsZero() || p.Current() != nil
}

func (p *poller) run(ctx context.Context) error {
	if w := p.n.World(); w.Settings.HostEvents == "" {
		p.lastSuccess = time.Time{}
		unknown := w.SettingsRev == 0 // just after a start
		p.update(func(s *state) { s.Notices, p.failure = mergeNotices(s.Notices, nil, unknown, time.Now()), "" })
		return nil
	}
	if p.lastSuccess.IsZero() {
		p.lastSuccess, p.timeout = time.Now(), activationTimeout
	}
	events, err := p.fetch(ctx)
	failure := ""
	if err != nil && (p.source.Endpoint == "" || time.Since(p.lastSuccess) > warnAfter) {
		failure, p.timeout = err.Error(), activationTimeout
	}
	p.update(func(s *state) {
		s.Notices, p.failure = mergeNotices(s.Notices, events, err != nil, time.Now()), failure
	})
	if err != nil {
		p.n.Log.Debug("cannot read Azure's Scheduled Events", "err", err)
		// All programs on the VM share one rate limit. The scheduler's backoff could outlast a short notice.
		poll.Sleep(ctx, interval)
		return nil
	}
	p.lastSuccess, p.timeout = time.Now(), requestTimeout
	p.approve(ctx, &p.source)
	return nil
}

func (p *poller) fetch(ctx context.Context) (events []api.HostEvent, err error) {
	p.source.Metadata, err = azure.FindMetadata(p.n.Paths.Etc)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	return p.source.fetch(ctx)
}

func (m *Manager) approve(ctx context.Context, source *azureSource) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	m.mu.Lock()
	notices, prepared, healthy := m.state.Notices, m.decision.prepared, m.healthy
	m.mu.Unlock()
	for i, n := range notices {
		n.Event.Prepared = prepared
		self := member{name: m.n.Config.Name, event: &n.Event}
		if n.Approved || !decideApproval(self, m.peers(), healthy, time.Since(n.SeenAt).Abs(), time.Now()) {
			continue
		}
		if err := source.approve(ctx, n.Event.ID); err != nil {
			m.n.Log.Warn("cannot approve a host event", "id", n.Event.ID, "err", err)
			return
		}
		m.update(func(s *state) {
			s.Notices = slices.Clone(s.Notices)
			s.Notices[i].Approved = true
		})
		m.record("approved Azure's " + n.Event.Type + " event " + n.Event.ID + ", which may start now")
	}
}

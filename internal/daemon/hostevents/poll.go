package hostevents

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/azure"
	"pgha/internal/base/poll"
	"pgha/internal/node"
)

// Poll reads and approves events until ctx is done. It runs apart from Respond, so that neither delays the other.
func (m *Manager) Poll(ctx context.Context) error {
	var source azureSource
	lastSuccess, timeout := time.Now(), activationTimeout
	for node.WaitTick(ctx, interval) {
		if w := m.n.World(); w.Settings.HostEvents == "" {
			lastSuccess, timeout = time.Now(), activationTimeout
			unknown := w.SettingsRev == 0 // just after a start
			m.update(func(s *state) { s.Notices, m.failure = mergeNotices(s.Notices, nil, unknown, time.Now()), "" })
			continue
		}
		var events []api.HostEvent
		var err error
		source.Metadata, err = azure.FindMetadata(m.n.Paths.Etc)
		if err == nil {
			requestCtx, cancel := context.WithTimeout(ctx, timeout)
			events, err = source.fetch(requestCtx)
			cancel()
		}
		failure := ""
		if err != nil && (source.Endpoint == "" || time.Since(lastSuccess) > warnAfter) {
			failure, timeout = err.Error(), activationTimeout
		}
		m.update(func(s *state) {
			s.Notices, m.failure = mergeNotices(s.Notices, events, err != nil, time.Now()), failure
		})
		if err != nil {
			m.n.Log.Debug("cannot read Azure's Scheduled Events", "err", err)
			poll.Sleep(ctx, interval) // all programs on the VM share one rate limit
			continue
		}
		lastSuccess, timeout = time.Now(), requestTimeout
		m.approve(ctx, &source)
	}
	return nil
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

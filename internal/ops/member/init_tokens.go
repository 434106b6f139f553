package member

import (
	"context"
	"time"

	"pgha/internal/model/config"
	"pgha/internal/node"
)

// PublishInitTokens stores join tokens for the secrets given to init, as soon as this node is the primary that joining nodes can
// copy. It does so only once, so a revoked token stays revoked.
func (m *Manager) PublishInitTokens(ctx context.Context, w node.World) error {
	if m.initTokensPublished || len(m.n.State.SharedTokens) == 0 || !w.ViewFresh || !m.n.HoldsLeaderKey(w.View) {
		return nil
	}
	store, err := m.n.Store()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, t := range m.n.State.SharedTokens {
		if err := store.PutSharedToken(ctx, t, m.n.Config.Name, time.Now()); err != nil {
			return err
		}
	}
	if err := m.n.UpdateState(func(s *config.State) { s.SharedTokens = nil }); err != nil {
		return err
	}
	m.initTokensPublished = true
	m.n.Wake() // the firewall opens the API's port to joining nodes
	return nil
}

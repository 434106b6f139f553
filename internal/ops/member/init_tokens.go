package member

import (
	"context"
	"time"

	"pgha/internal/model/config"
	"pgha/internal/node"
)

// PublishInitTokens stores join tokens for the secrets given to init, as soon as this node is the primary that joining nodes can
// copy. It does so only once, so a revoked token stays revoked.
func (ms *Manager) PublishInitTokens(ctx context.Context, w node.World) error {
	if ms.initTokensPublished || len(ms.n.State.SharedTokens) == 0 || !w.ViewFresh || w.View.Leader != ms.n.Config.Name {
		return nil
	}
	store, err := ms.n.Store()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, t := range ms.n.State.SharedTokens {
		if err := store.PutSharedToken(ctx, t, ms.n.Config.Name, time.Now()); err != nil {
			return err
		}
	}
	if err := ms.n.UpdateState(func(s *config.State) { s.SharedTokens = nil }); err != nil {
		return err
	}
	ms.initTokensPublished = true
	ms.n.Wake() // the firewall opens the API's port to joining nodes
	return nil
}

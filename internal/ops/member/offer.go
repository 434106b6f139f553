package member

import (
	"context"
	"time"

	"pgha/internal/model/config"
	"pgha/internal/node"
)

// Offer makes the tokens of the secrets that init was given, once: as soon as this node is
// the primary, for who joins copies it. Who revokes them is not overruled.
func (ms *Members) Offer(ctx context.Context, w node.World) error {
	if ms.offered || len(ms.n.State.SharedTokens) == 0 || !w.ViewFresh || w.View.Leader != ms.n.Config.Name {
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
	ms.offered = true
	ms.n.Wake() // the firewall opens the API's port to joining nodes
	return nil
}

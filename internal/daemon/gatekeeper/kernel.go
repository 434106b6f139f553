package gatekeeper

import (
	"context"
	"sync/atomic"

	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
)

// gateKernel lets the gate speak to the kernel. The gate uses it from one
// goroutine at a time.
type gateKernel struct {
	k       *kernel.Kernel
	replica atomic.Bool // no session of an ownership can be left
}

// Open implements gate.Kernel. Answers that this node gave as an owner, and that
// the gate has held back, must not leave when it opens as a replica.
func (g *gateKernel) Open(ctx context.Context, as gate.Pass, contact bool, until gate.Moment) error {
	if as == gate.AsOwner {
		g.replica.Store(false)
		if contact {
			return g.k.OpenWithContact(ctx, until)
		}
		return g.k.Open(ctx, kernel.Owner, until)
	}
	if !g.replica.Load() {
		// An earlier daemon may have opened it as a replica.
		if was, err := g.k.Read(ctx); err != nil {
			return err
		} else if !was.Open || was.Role != kernel.Replica {
			if err := g.endSessions(ctx); err != nil {
				return err
			}
		}
		g.replica.Store(true)
	}
	return g.k.Open(ctx, kernel.Replica, until)
}

func (g *gateKernel) endSessions(ctx context.Context) error {
	if err := g.k.Shut(ctx); err != nil {
		return err
	}
	_, err := g.k.EndSessions(ctx)
	return err
}

// Shut implements gate.Kernel.
func (g *gateKernel) Shut(ctx context.Context) error { return g.k.Shut(ctx) }

// Reset implements gate.Kernel. When ownership has moved, sessions end on this
// side too, as this node may become the owner again.
func (g *gateKernel) Reset(ctx context.Context, on bool) error {
	if err := g.k.Moved(ctx, on); err != nil || !on {
		return err
	}
	_, err := g.k.EndSessions(ctx)
	return err
}

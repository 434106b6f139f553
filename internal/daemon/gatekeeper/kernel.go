package gatekeeper

import (
	"context"
	"sync/atomic"
	"time"

	"pgha/internal/gate"
	"pgha/internal/gate/kernel"
)

// kernelAdapter implements gate.Kernel. The gate calls it from one goroutine at a time.
type kernelAdapter struct {
	table   *kernel.Kernel
	replica atomic.Bool // the gate was last opened in replica mode, so no session from owner mode remains

	ownerUntil atomic.Pointer[time.Time] // when the gate closes, or has closed, for writers
	changed    chan struct{}             // signals a change of ownerUntil
}

func (a *kernelAdapter) setOwnerUntil(t time.Time) {
	a.ownerUntil.Store(&t)
	select {
	case a.changed <- struct{}{}:
	default:
	}
}

// endOwnership records that the gate closes now, unless it is closed for writers already.
func (a *kernelAdapter) endOwnership() {
	if now := time.Now(); a.ownerUntil.Load().After(now) {
		a.setOwnerUntil(now)
	}
}

// Open implements gate.Kernel. Blocked replies from this node's time as the owner must not be sent when the gate opens in replica mode.
func (a *kernelAdapter) Open(ctx context.Context, mode gate.Mode, requireHeartbeat bool, until gate.Instant) error {
	if mode == gate.ModeOwner {
		a.replica.Store(false)
		defer a.setOwnerUntil(time.Now().Add(until.Sub(gate.SystemClock{}.Now())))
		if requireHeartbeat {
			return a.table.OpenWithHeartbeat(ctx, until)
		}
		return a.table.Open(ctx, kernel.Owner, until)
	}
	a.endOwnership()
	if !a.replica.Load() {
		// An earlier daemon may have opened it as a replica.
		if previous, err := a.table.Read(ctx); err != nil {
			return err
		} else if !previous.Open || previous.Role != kernel.Replica {
			if err := a.killSessions(ctx); err != nil {
				return err
			}
		}
		a.replica.Store(true)
	}
	return a.table.Open(ctx, kernel.Replica, until)
}

func (a *kernelAdapter) killSessions(ctx context.Context) error {
	if err := a.table.CloseGate(ctx); err != nil {
		return err
	}
	_, err := a.table.KillSessions(ctx)
	return err
}

// CloseGate implements gate.Kernel.
func (a *kernelAdapter) CloseGate(ctx context.Context) error {
	a.endOwnership()
	return a.table.CloseGate(ctx)
}

// SetReject implements gate.Kernel. When ownership has moved it also kills the local sockets, because this node may become the
// owner again.
func (a *kernelAdapter) SetReject(ctx context.Context, on bool) error {
	if err := a.table.SetMoved(ctx, on); err != nil || !on {
		return err
	}
	_, err := a.table.KillSessions(ctx)
	return err
}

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
	k       *kernel.Kernel
	replica atomic.Bool // no session from owner mode can remain

	ownerUntil atomic.Pointer[time.Time] // when the gate closes, or has closed, for writers
	changed    chan struct{}             // signals a change of ownerUntil
}

func (k *kernelAdapter) setOwnerUntil(t time.Time) {
	k.ownerUntil.Store(&t)
	select {
	case k.changed <- struct{}{}:
	default:
	}
}

// endOwnership records that the gate closes now, unless it is closed for writers already.
func (k *kernelAdapter) endOwnership() {
	if now := time.Now(); k.ownerUntil.Load().After(now) {
		k.setOwnerUntil(now)
	}
}

// Open implements gate.Kernel. Blocked replies from this node's time as the owner must not be sent when the gate opens in replica mode.
func (k *kernelAdapter) Open(ctx context.Context, mode gate.Mode, requireHeartbeat bool, until gate.Instant) error {
	if mode == gate.ModeOwner {
		k.replica.Store(false)
		defer k.setOwnerUntil(time.Now().Add(until.Sub(gate.SystemClock{}.Now())))
		if requireHeartbeat {
			return k.k.OpenWithHeartbeat(ctx, until)
		}
		return k.k.Open(ctx, kernel.Owner, until)
	}
	k.endOwnership()
	if !k.replica.Load() {
		// An earlier daemon may have opened it as a replica.
		if previous, err := k.k.Read(ctx); err != nil {
			return err
		} else if !previous.Open || previous.Role != kernel.Replica {
			if err := k.killSessions(ctx); err != nil {
				return err
			}
		}
		k.replica.Store(true)
	}
	return k.k.Open(ctx, kernel.Replica, until)
}

func (k *kernelAdapter) killSessions(ctx context.Context) error {
	if err := k.k.CloseGate(ctx); err != nil {
		return err
	}
	_, err := k.k.KillSessions(ctx)
	return err
}

// CloseGate implements gate.Kernel.
func (k *kernelAdapter) CloseGate(ctx context.Context) error {
	k.endOwnership()
	return k.k.CloseGate(ctx)
}

// SetReject implements gate.Kernel. When ownership has moved it also kills the local sockets, because this node may become the
// owner again.
func (k *kernelAdapter) SetReject(ctx context.Context, on bool) error {
	if err := k.k.SetMoved(ctx, on); err != nil || !on {
		return err
	}
	_, err := k.k.KillSessions(ctx)
	return err
}

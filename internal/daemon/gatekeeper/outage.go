package gatekeeper

import (
	"context"
	"time"

	"pgha/internal/gate"
	"pgha/internal/ops/switchover"
)

// The new primary measures how long a switchover took, but clients wait from the earlier moment when the old primary holds their
// connections. The old primary therefore announces that moment to all nodes.

// announcedHold is a [switchover.HoldNotice] and its arrival time, which avoids a comparison of two hosts' clocks.
type announcedHold struct {
	epoch uint64
	at    time.Time
}

// announceHold tells all nodes that this primary holds connections from now on. It does not wait, because only reports depend on it.
func (k *Keeper) announceHold(ctx context.Context, epoch uint64) {
	go switchover.HoldNoticeTask.RunOnAll(context.WithoutCancel(ctx), k.n, switchover.HoldNotice{Epoch: epoch})
}

// RecordHold implements [switchover.HoldNoticeTask].
func (k *Keeper) RecordHold(notice switchover.HoldNotice) {
	k.announced.Store(&announcedHold{notice.Epoch, time.Now()})
}

// includeHold adds the old primary's drain and shutdown to a switchover. They count towards the phase Admit, because older
// versions show the change as a failover if an earlier phase took any time.
func includeHold(f gate.Failover, h *announcedHold) gate.Failover {
	if h == nil || !f.IsSwitchover() || h.epoch+1 != f.Epoch {
		return f
	}
	if held := f.At.Sub(h.at); held > 0 && held < plannedStopTimeout {
		f.At, f.Admit = f.At.Add(-held), f.Admit+held
	}
	return f
}

package gatekeeper

import (
	"context"
	"time"

	"pgha/internal/gate"
	"pgha/internal/ops/switchover"
)

// The new primary times a switchover, but clients wait from the moment when the old primary holds their connections.

// announcedHold is a [switchover.HoldNotice] and its arrival time, which avoids a comparison of two hosts' clocks.
type announcedHold struct {
	epoch uint64
	at    time.Time
}

// announceHold does not wait, because only reports depend on the notice.
func (k *Keeper) announceHold(ctx context.Context, epoch uint64) {
	go switchover.HoldNoticeTask.RunOnAll(context.WithoutCancel(ctx), k.n, switchover.HoldNotice{Epoch: epoch})
}

// RecordHold implements [switchover.HoldNoticeTask].
func (k *Keeper) RecordHold(notice switchover.HoldNotice) {
	k.announced.Store(&announcedHold{notice.Epoch, time.Now()})
}

// includeHold adds the old primary's drain and shutdown to a switchover. They count as admission, because older versions take
// any time in an earlier phase for the sign of a failover.
func includeHold(f gate.Failover, h *announcedHold) gate.Failover {
	if h == nil || !f.IsSwitchover() || h.epoch+1 != f.Epoch {
		return f
	}
	if held := f.At.Sub(h.at); held > 0 && held < plannedStopTimeout {
		f.At, f.Admit = f.At.Add(-held), f.Admit+held
	}
	return f
}

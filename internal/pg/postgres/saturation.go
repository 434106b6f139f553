package postgres

import (
	"time"

	"pgha/internal/base/procstat"
)

const (
	// SaturationThreshold is the number of runnable PostgreSQL processes per CPU from which a late response means overload, not a
	// hang. A failover would only move that load to the other node.
	SaturationThreshold = 10
	// saturatedTimeoutFactor multiplies the probe timeout. A probe that times out needs a new backend, which costs far more CPU time.
	saturatedTimeoutFactor  = 10
	saturationCheckInterval = time.Second
)

// updateSaturation resets the stall timers while queries saturate the CPUs. It starts reading /proc only when responses are late.
func (p *postmaster) updateSaturation(now time.Duration) {
	late := p.queryStall.count > 0 || p.connectStall.count > 0
	if (late || p.saturated) && now-p.loadChecked >= saturationCheckInterval {
		p.saturated, p.loadChecked = procstat.RunnablePerCPU(p.pid) >= SaturationThreshold, now
	}
	if p.saturated {
		p.queryStall, p.connectStall = stallTimer{}, stallTimer{}
	}
}

func (p *postmaster) timeout(usual time.Duration) time.Duration {
	if p.saturated {
		return saturatedTimeoutFactor * usual
	}
	return usual
}

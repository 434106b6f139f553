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
func (pm *postmaster) updateSaturation(now time.Duration) {
	late := pm.queryStall.count > 0 || pm.connectStall.count > 0
	if (late || pm.saturated) && now-pm.loadChecked >= saturationCheckInterval {
		pm.saturated, pm.loadChecked = procstat.RunnablePerCPU(pm.pid) >= SaturationThreshold, now
	}
	if pm.saturated {
		pm.queryStall, pm.connectStall = stallTimer{}, stallTimer{}
	}
}

func (pm *postmaster) timeout(usual time.Duration) time.Duration {
	if pm.saturated {
		return saturatedTimeoutFactor * usual
	}
	return usual
}

package postgres

import (
	"time"

	"pgha/internal/base/procstat"
)

const (
	// Saturated is the number of runnable PostgreSQL processes per CPU from which a late answer means overload, not a hang.
	// A failover would only move that load to the other node.
	Saturated = 10
	// saturatedPatience multiplies the timeout of a probe. A probe that gives up needs a new backend, which costs far more CPU time.
	saturatedPatience = 10
	saturationRecheck = time.Second
)

// noteSaturation excuses unanswered questions while queries saturate the CPUs. It reads /proc only while answers are late.
func (pm *postmaster) noteSaturation(now time.Duration) {
	late := pm.kept.count > 0 || pm.fresh.count > 0
	if (late || pm.saturated) && now-pm.loadChecked >= saturationRecheck {
		pm.saturated, pm.loadChecked = procstat.RunnablePerCPU(pm.pid) >= Saturated, now
	}
	if pm.saturated {
		pm.kept, pm.fresh = silence{}, silence{}
	}
}

func (pm *postmaster) timeout(usual time.Duration) time.Duration {
	if pm.saturated {
		return saturatedPatience * usual
	}
	return usual
}

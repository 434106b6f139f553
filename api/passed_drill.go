package api

import (
	"slices"
	"time"

	"pgha/internal/gate"
)

// PassedDrill is the period of a drill that has passed.
type PassedDrill struct {
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended"`
}

// Includes reports whether the failover made its new primary during the drill.
func (d PassedDrill) Includes(f gate.Failover) bool {
	return promotedAt(f).After(d.Started) && promotedAt(f).Before(d.Ended)
}

// IsFromPassedDrill reports whether a drill that has passed caused the failover.
func (s Status) IsFromPassedDrill(f gate.Failover) bool {
	return slices.ContainsFunc(s.PassedDrills, func(d PassedDrill) bool { return d.Includes(f) })
}

// HasUnplannedFailover reports whether the period of [Status.FailoverSummary] had a failover other than those of passed drills.
func (s Status) HasUnplannedFailover() bool {
	return s.Gate != nil && slices.ContainsFunc(s.Gate.Failovers, func(f gate.Failover) bool {
		return !f.IsSwitchover() && s.At.Sub(f.At) <= recentFailover && !s.IsFromPassedDrill(f)
	})
}

package api

import (
	"fmt"
	"slices"
	"time"

	"pgha/internal/gate"
)

// recentFailover is how long the status mentions a failover in its first lines.
const recentFailover = 24 * time.Hour

// FailoverSummary describes the last failover of the past 24 hours, and whether it may have lost commits. Planned switchovers
// do not count. It returns "" if there was none, and during an outage, to which a reader would wrongly apply it.
func (s Status) FailoverSummary() string {
	if s.Gate == nil || s.Leader == "" || len(s.Gate.Failovers) == 0 || s.Gate.Failovers[0].Epoch < s.Gate.Epoch {
		return ""
	}
	text := ""
	for _, f := range s.Gate.Failovers {
		switch {
		case f.IsSwitchover() || s.At.Sub(f.At) > recentFailover:
		case text == "":
			opening := "Failed over"
			if f.Drill {
				opening = "Drill: failed over"
			}
			text = fmt.Sprintf("%s from %s to %s at %s%s. %s",
				opening, f.From, f.To, TargetTime(promotedAt(f)), durationText(f), s.lossText(f))
			if s.Leader != f.To {
				text += " A later switchover made " + s.Leader + " the primary."
			}
		case f.Loss != gate.LossNone && !s.isLossExcluded(f):
			return fmt.Sprintf("%s Earlier failover at %s: %s", text, TargetTime(promotedAt(f)), LossText(f))
		}
	}
	return text
}

// durationText says what was timed. If the old primary had released its lease, the outage may have begun long before the promotion.
func durationText(f gate.Failover) string {
	if f.Detect == 0 && f.Fence == 0 {
		return fmt.Sprintf("; the promotion took %.1f s", f.Total().Seconds())
	}
	return fmt.Sprintf(", in %.1f s", f.Total().Seconds())
}

// promotedAt returns when the new primary began to accept writes. f.At is the start of the outage.
func promotedAt(f gate.Failover) time.Time { return f.At.Add(f.Total()) }

// isLossExcluded reports whether the old primary's settings were the only doubt, and it has since rejoined with safe ones.
func (s Status) isLossExcluded(f gate.Failover) bool {
	hasRejoined := slices.ContainsFunc(s.Members, func(m MemberStatus) bool {
		return m.Name == f.From && m.Postgres != "" && !m.NotStreaming
	})
	return f.Loss == gate.LossUnknownSettings && hasRejoined && !s.Conditions.Has(CodeUnsafeSetting)
}

// lossText is [LossText] with what has become known since the failover.
func (s Status) lossText(f gate.Failover) string {
	if s.isLossExcluded(f) {
		return f.To + " was in sync, and " + f.From + " has rejoined."
	}
	return LossText(f)
}

// LossText states in one sentence whether a failover may have lost acknowledged commits.
func LossText(f gate.Failover) string {
	reason := "there is no record that " + f.To + " had them all"
	switch f.Loss {
	case gate.LossNone:
		return "No acknowledged commit was lost."
	case gate.LossUnknownSettings:
		return f.To + " was in sync: commits may have been lost only if " + f.From + " had a setting such as synchronous_commit=off."
	case gate.LossAsync:
		reason = "replication was asynchronous"
	case gate.LossForced:
		reason = "the promotion was forced"
	case gate.LossUnsafeSettings:
		reason = f.From + " had settings that weaken durability"
	}
	return "Acknowledged commits may have been lost: " + reason + "."
}

// FailoverNoun returns "switchover" for a planned change of the primary, and "failover" otherwise.
func FailoverNoun(f gate.Failover) string {
	if f.IsSwitchover() {
		return "switchover"
	}
	return "failover"
}

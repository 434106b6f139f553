package api

import (
	"fmt"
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
			text = fmt.Sprintf("Failed over from %s to %s at %s, in %.1f s. %s",
				f.From, f.To, TargetTime(f.At), f.Total().Seconds(), LossText(f))
			if s.Leader != f.To {
				text += " A later switchover made " + s.Leader + " the primary."
			}
		case f.Loss != gate.LossNone:
			return fmt.Sprintf("%s Earlier failover at %s: %s", text, TargetTime(f.At), LossText(f))
		}
	}
	return text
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

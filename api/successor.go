package api

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// Succession predicts which replica would take over from the primary. It has the gate's rules, except those that only delay a
// takeover and the takeovers outside the sync key. The gate alone admits a promotion; TestPredictionMatchesGate compares the two.
type Succession struct {
	Primary       string // "" if none answers
	Paused, Async bool
	MaxLag        uint64 // bytes that an asynchronous replica may lack
	Members       []MemberStatus
}

// Succession returns what the status tells about the next primary. The limit of the lag is not part of it.
func (s Status) Succession() Succession {
	return Succession{Primary: s.Leader, Paused: s.Paused, Async: s.Promise.Mode == "async", MaxLag: math.MaxUint64, Members: s.Members}
}

// Predict returns the best replica that could take over, or else the reason why none could.
func (s Succession) Predict() (successor, reason string) {
	var eligible []MemberStatus
	var refusals []string
	noReplica := "there is no replica"
	for _, m := range s.Members {
		switch refusal := s.Refusal(m, m.Name); {
		case m.Role != cluster.RoleData || m.Name == s.Primary:
		case m.Remote:
			noReplica = "there is no replica in the active site"
		case refusal != "":
			refusals = append(refusals, refusal)
		default:
			eligible = append(eligible, m)
		}
	}
	if len(eligible) == 0 {
		return "", cmp.Or(strings.Join(refusals, ", "), noReplica)
	}
	best := slices.MinFunc(eligible, func(a, b MemberStatus) int {
		return cmp.Or(cmp.Compare(a.successorRank(), b.successorRank()), cmp.Compare(a.ReplayLag(), b.ReplayLag()),
			cmp.Compare(a.Name, b.Name))
	})
	return best.Name, ""
}

// successorRank is lowest for the preferred replica. A damaged one is still promoted, because that is better than no primary.
func (m MemberStatus) successorRank() int {
	switch {
	case m.Data.IsDamaged():
		return 2
	case !m.Sync:
		return 1
	}
	return 0
}

// Refusal returns why m could not take over, or "". subject names the member in the text.
func (s Succession) Refusal(m MemberStatus, subject string) string {
	switch unfit, timeline := m.Unfit(subject), s.timeline(); {
	case unfit != "":
		return unfit
	case s.Paused:
		return "the cluster is paused"
	case !s.Async && !m.Sync:
		return subject + " is not in sync yet"
	case m.LacksCommits:
		return subject + " " + LacksCommitsText
	case s.Async && s.Primary != "" && m.NotStreaming: // however small its lag
		return subject + " does not stream from " + s.Primary
	case m.Timeline != 0 && timeline != 0 && m.Timeline != timeline:
		return fmt.Sprintf("%s is on timeline %d, and %s on %d", subject, m.Timeline, s.Primary, timeline)
	case s.Async && m.LagBytes < 0:
		return subject + " lags too far behind (unknown)"
	case s.Async && uint64(m.LagBytes) > s.MaxLag:
		return fmt.Sprintf("%s lags too far behind (%s, and %s are allowed)", subject, LagText(m.LagBytes), config.FormatBytes(s.MaxLag))
	}
	return ""
}

// timeline returns that of the primary, or 0 if it is unknown.
func (s Succession) timeline() int {
	for _, m := range s.Members {
		if m.Name == s.Primary {
			return m.Timeline
		}
	}
	return 0
}

// LacksCommitsText describes a member with [MemberStatus.LacksCommits].
const LacksCommitsText = "lacks acknowledged commits (its data disk is older than the cluster's state, or it is still replaying WAL)"

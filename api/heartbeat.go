package api

import (
	"fmt"
	"strings"
	"time"

	"pgha/internal/base/age"
	"pgha/internal/gate"
	"pgha/internal/gate/heartbeat"
)

// Contact holds a data node's heartbeat gaps: periods in which no other member responded to its host.
type Contact struct {
	Since time.Time       `json:"since"` // start of the measurement
	Gaps  []heartbeat.Gap `json:"gaps,omitempty"`
	// Problem explains why the heartbeat process is not working.
	Problem string `json:"problem,omitempty"`
}

const gapWindowDays = 30

// Failovers returns the number and the longest of the gaps in the last 30 days that would cause a failover under the "instant"
// profile, but not under the current profile's longest write lease.
func (c *Contact) Failovers(lease time.Duration, now time.Time) (n int, longest time.Duration) {
	if c == nil {
		return 0, 0
	}
	maxGap := lease + gate.Margin(lease)
	for _, g := range c.Gaps {
		if age.Within(g.At, now, gapWindowDays*24*time.Hour) && g.For >= heartbeat.FailoverGap && (lease == 0 || g.For < maxGap) {
			n, longest = n+1, max(longest, g.For)
		}
	}
	return n, longest
}

// Text describes the gaps counted by [Contact.Failovers], or returns "" if there are none.
func (c *Contact) Text(name string, lease time.Duration, now time.Time) string {
	n, longest := c.Failovers(lease, now)
	times := fmt.Sprintf("%d times", n)
	switch n {
	case 0:
		return ""
	case 1:
		times = "once"
	case 2:
		times = "twice"
	}
	qualifier := ""
	if n > 1 {
		qualifier = "up to "
	}
	return fmt.Sprintf("%s was unresponsive for %s%.1f s %s in %d days", name, qualifier, longest.Seconds(), times, gapWindowDays)
}

// ContactText describes the hosts whose heartbeat gaps would have caused a failover under the "instant" profile, or returns "".
// It names a profile that the operator has not chosen, so only the verbose status shows it.
func (s Status) ContactText(now time.Time) string {
	if s.Gate == nil || s.Gate.Contact > 0 || s.Gate.Alone != "" {
		return "" // "instant" is active and did fail over
	}
	var lines []string
	for _, m := range s.Members {
		if text := m.Contact.Text(m.Name, s.Gate.Promise, now); text != "" {
			lines = append(lines, text)
		}
	}
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "; ") + ": no action is needed, but " + WouldFailOver
}

// WouldFailOver is the remark on such a gap under the other profiles.
const WouldFailOver = "the profile instant would have failed over"

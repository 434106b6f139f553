package api

import (
	"fmt"
	"strings"
	"time"

	"pgha/internal/gate"
	"pgha/internal/gate/heartbeat"
)

// Contact is what a data node's heart has measured: when no other member answered its
// host.
type Contact struct {
	Since time.Time       `json:"since"` // when it began to measure
	Gaps  []heartbeat.Gap `json:"gaps,omitempty"`
	// Problem is why the heart cannot do its part.
	Problem string `json:"problem,omitempty"`
}

// contactDays is for how many days back gaps are told.
const contactDays = 30

// Failovers counts the silences of the last month that the profile instant takes for
// the loss of the host, and this one does not, with its longest promise; and it gives
// the longest of them.
func (c *Contact) Failovers(promise time.Duration, now time.Time) (n int, longest time.Duration) {
	if c == nil {
		return 0, 0
	}
	most := promise + gate.Margin(promise)
	for _, g := range c.Gaps {
		if now.Sub(g.At) < contactDays*24*time.Hour && g.For >= heartbeat.Lost && (promise == 0 || g.For < most) {
			n, longest = n+1, max(longest, g.For)
		}
	}
	return n, longest
}

// Text tells of them, or is "" where there is nothing to tell.
func (c *Contact) Text(name string, promise time.Duration, now time.Time) string {
	n, longest := c.Failovers(promise, now)
	times := fmt.Sprintf("%d times", n)
	switch n {
	case 0:
		return ""
	case 1:
		times = "once"
	case 2:
		times = "twice"
	}
	most := ""
	if n > 1 {
		most = "up to "
	}
	return fmt.Sprintf("%s was silent for %s%.1f s %s in %d days", name, most, longest.Seconds(), times, contactDays)
}

// ContactText says which hosts have been silent for so long that the profile instant
// would have failed over, or "" if none has.
func (s Status) ContactText(now time.Time) string {
	if s.Gate == nil || s.Gate.Contact > 0 || s.Gate.Alone != "" {
		return "" // it is the profile, and did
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
	return strings.Join(lines, "; ") + ": " + WouldFailOver
}

// WouldFailOver is what such a silence means in the other profiles.
const WouldFailOver = "the profile instant would have failed over"

package web

import (
	"fmt"
	"time"
)

// formatSeconds formats a short duration, such as 0.4 s or 12 s.
func formatSeconds(d time.Duration) string {
	switch {
	case d < 0:
		return "0 s"
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}

// formatMillis formats the duration of a failover phase, such as 240 ms or 2.3 s.
func formatMillis(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return formatSeconds(d)
}

// truncate shortens a name for the diagram, where text cannot wrap.
func truncate(s string, limit int) string {
	r := []rune(s)
	if len(r) <= limit {
		return s
	}
	return string(r[:limit-1]) + "…"
}

// formatDaysLeft formats a certificate's remaining validity.
func formatDaysLeft(d time.Duration) string {
	switch n := int(d.Hours() / 24); {
	case d <= 0:
		return "expired"
	case n == 0:
		return "less than a day"
	case n == 1:
		return "1 day"
	default:
		return fmt.Sprintf("%d days", n)
	}
}

package haproxy

import (
	"log/slog"
	"regexp"
	"strings"
)

// printed is what a process of HAProxy writes to standard error.
var printed = regexp.MustCompile(`^\[([A-Z]+)\] +\(\d+\) : (.*)$`)

// ParseLogLine tells the level and the message of a line of HAProxy's output. What
// it logs it also prints, with a level: of the two the printed one is news.
func ParseLogLine(line string) (slog.Level, string) {
	line = strings.TrimRight(line, " \r")
	m := printed.FindStringSubmatch(line)
	if m == nil {
		for _, twice := range []string{"Server ", "Proxy ", "backend ", "Backend "} {
			if strings.HasPrefix(line, twice) {
				return slog.LevelDebug, line
			}
		}
		return slog.LevelInfo, line
	}
	msg := m[2]
	switch {
	case strings.HasPrefix(msg, "Server "): // as most are once: only the primary is up for writes
		return slog.LevelInfo, msg
	case strings.HasPrefix(msg, "Proxy "), // of a worker that a reload has replaced
		strings.HasPrefix(msg, "Former worker ") && strings.Contains(msg, "exited with code 0 "),
		strings.HasPrefix(msg, "config : ") && strings.Contains(msg, "server-state"), strings.Contains(msg, "server state file"):
		return slog.LevelDebug, msg
	case strings.Contains(msg, "has no server available"):
		return slog.LevelWarn, msg
	}
	switch m[1] {
	case "WARNING":
		return slog.LevelWarn, msg
	case "ALERT", "EMERG", "CRIT", "ERR":
		return slog.LevelError, msg
	}
	if strings.HasPrefix(msg, "Reloading") {
		return slog.LevelInfo, msg
	}
	return slog.LevelDebug, msg
}

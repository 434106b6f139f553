package haproxy

import (
	"log/slog"
	"regexp"
	"strings"
)

var stderrLinePattern = regexp.MustCompile(`^\[([A-Z]+)\] +\(\d+\) : (.*)$`)

// ParseLogLine returns the level and message of a line of HAProxy's output. Some messages are both logged and printed to stderr
// with a level; the logged copy is demoted to debug.
func ParseLogLine(line string) (slog.Level, string) {
	line = strings.TrimRight(line, " \r")
	m := stderrLinePattern.FindStringSubmatch(line)
	if m == nil {
		for _, duplicatePrefix := range []string{"Server ", "Proxy ", "backend ", "Backend "} {
			if strings.HasPrefix(line, duplicatePrefix) {
				return slog.LevelDebug, line
			}
		}
		if strings.Contains(line, " +0 -- ") { // a connection that reached its server; there may be thousands per second
			return slog.LevelDebug, line
		}
		return slog.LevelInfo, line
	}
	msg := m[2]
	switch {
	case strings.HasPrefix(msg, "Server "): // routine: only the primary is up for writes
		return slog.LevelInfo, msg
	case strings.HasPrefix(msg, "Proxy "), // from a worker that a reload replaced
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

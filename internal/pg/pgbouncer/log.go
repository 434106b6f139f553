package pgbouncer

import (
	"log/slog"
	"regexp"
	"strings"
)

// logged is a line of PgBouncer's: time, zone, process, level and message.
var logged = regexp.MustCompile(`^\S+ \S+ \S+ \[\d+\] ([A-Z]+) (.*)$`)

// ParseLogLine tells the level and the message of a line of PgBouncer's output.
func ParseLogLine(line string) (slog.Level, string) {
	m := logged.FindStringSubmatch(strings.TrimRight(line, " \r"))
	if m == nil {
		return slog.LevelInfo, line
	}
	switch m[1] {
	case "FATAL", "ERROR":
		return slog.LevelError, m[2]
	case "WARNING":
		return slog.LevelWarn, m[2]
	case "DEBUG", "NOISE":
		return slog.LevelDebug, m[2]
	}
	return slog.LevelInfo, m[2]
}

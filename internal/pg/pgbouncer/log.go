package pgbouncer

import (
	"log/slog"
	"regexp"
	"strings"
)

// logLinePattern matches time, zone, PID, level and message.
var logLinePattern = regexp.MustCompile(`^\S+ \S+ \S+ \[\d+\] ([A-Z]+) (.*)$`)

// connectionPattern matches the lines that audit=on adds for each connection.
var connectionPattern = regexp.MustCompile(` (login attempt: |new connection to server|SSL established: |closing because: )`)

// ParseLogLine returns the level and message of a line of PgBouncer's output.
func ParseLogLine(line string) (slog.Level, string) {
	m := logLinePattern.FindStringSubmatch(strings.TrimRight(line, " \r"))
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
	if connectionPattern.MatchString(m[2]) {
		return slog.LevelDebug, m[2]
	}
	return slog.LevelInfo, m[2]
}

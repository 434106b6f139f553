package patroni

import (
	"log/slog"
	"regexp"
	"slices"
	"strings"
)

// logLine is Patroni's own format: time, level, message.
var logLine = regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d+ ([A-Z]+): (.*)$`)

const traceback = "Traceback (most recent call last):"

// chained lines stand between the tracebacks of exceptions that led to each
// other.
var chained = []string{
	"During handling of the above exception, another exception occurred:",
	"The above exception was the direct cause of the following exception:",
}

// routine are messages of Patroni's loop while nothing changes, and the small steps
// of a change that it tells in one line besides. Its own file has them.
var routine = []string{
	"no action.", "Lock owner: ", "bootstrap in progress", "manual failover: demote in progress", "server signaled",
	"Got response from ", "Local timeline=", "primary_timeline=", "primary: history=", "cleared rewind state", "updated leader lock during promote",
	"closed patroni connection", "establishing a new patroni connection", "postmaster pid=", "Selected new etcd server ",
	"No PostgreSQL configuration items changed",
}

var (
	// steps are lines of the programs that Patroni runs: pg_isready's answers, what
	// initdb has got done, and PostgreSQL's first words before it logs to its file.
	steps = regexp.MustCompile(` \.\.\. \S+ *$|:\d+ - (no response|rejecting connections|accepting connections) *$|^server signaled *$|\] (LOG|HINT):  `)
	// failures are those that say what has gone wrong.
	failures = regexp.MustCompile(`^(pg_\w+|initdb): error: |\] (FATAL|PANIC):  `)
	// hungUp are the exceptions of a server whose client has closed the connection, as
	// health checks do once they know enough.
	hungUp = regexp.MustCompile(`^(ssl\.SSLEOFError|ssl\.SSLZeroReturnError|ConnectionResetError|BrokenPipeError)\b`)
)

const (
	requestFailed = "Exception happened during processing of request from "
	threadFailed  = "Exception in thread "
)

func indented(line string) bool { return strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t") }

// ContinuesLog says whether a line of Patroni's log belongs to those before it:
// Python writes a traceback below the message that it is of.
func ContinuesLog(lines []string, line string) bool {
	last := lines[len(lines)-1]
	if line == traceback {
		return logLine.MatchString(last) || slices.Contains(chained, last) || strings.HasPrefix(last, threadFailed)
	}
	if lines[0] != traceback && !strings.HasSuffix(lines[0], " "+traceback) && !slices.Contains(lines, traceback) {
		return false
	}
	// Below the calls, which Python indents by spaces, stands the exception.
	return indented(line) || slices.Contains(chained, line) || strings.HasPrefix(last, " ") && !logLine.MatchString(line)
}

// ParseLogLine splits a line of Patroni's log into its level and message. Of one
// with a traceback, the message ends with the exception. Other lines, such as
// those of pg_basebackup, are taken as information.
func ParseLogLine(record string) (slog.Level, string) {
	line, trace, _ := strings.Cut(record, "\n")
	level, msg := parseLogLine(line)
	if trace == "" {
		return level, msg
	}
	if line == traceback {
		level = slog.LevelError // nobody has caught it
	}
	exception := ""
	for _, l := range strings.Split(trace, "\n") {
		if !indented(l) && l != traceback && !slices.Contains(chained, l) {
			exception = l
		}
	}
	if strings.HasPrefix(msg, threadFailed) {
		level = slog.LevelError
	}
	if hungUp.MatchString(exception) && (msg == traceback || strings.HasPrefix(msg, threadFailed)) {
		level = slog.LevelDebug
	}
	return level, strings.TrimPrefix(strings.TrimPrefix(strings.TrimSuffix(msg, ":")+": "+exception, strings.TrimSuffix(traceback, ":")), ": ")
}

func parseLogLine(line string) (slog.Level, string) {
	m := logLine.FindStringSubmatch(line)
	if m == nil {
		level := slog.LevelInfo
		switch {
		case failures.MatchString(line):
			level = slog.LevelError
		case steps.MatchString(line):
			level = slog.LevelDebug
		}
		return level, strings.TrimRight(line, " \r")
	}
	if m[1] == "INFO" && slices.ContainsFunc(routine, func(p string) bool { return strings.HasPrefix(m[2], p) }) ||
		m[1] == "INFO" && (strings.HasPrefix(m[2], "pre_promote script") || strings.HasPrefix(m[2], "before_stop script")) && strings.HasSuffix(strings.TrimSpace(m[2]), "exited with 0") ||
		m[1] == "WARNING" && strings.HasPrefix(m[2], requestFailed) { // the exception follows, and tells how bad it is
		return slog.LevelDebug, m[2]
	}
	switch m[1] {
	case "DEBUG":
		return slog.LevelDebug, m[2]
	case "WARNING":
		return slog.LevelWarn, m[2]
	case "ERROR", "CRITICAL":
		return slog.LevelError, m[2]
	}
	return slog.LevelInfo, m[2]
}

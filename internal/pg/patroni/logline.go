package patroni

import (
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/base/run"
)

// logLinePattern matches Patroni's log format: time, level, message.
var logLinePattern = regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d+ ([A-Z]+): (.*)$`)

const traceback = "Traceback (most recent call last):"

// exceptionChainLines separate the tracebacks of chained exceptions.
var exceptionChainLines = []string{
	"During handling of the above exception, another exception occurred:",
	"The above exception was the direct cause of the following exception:",
}

// routineMessages are prefixes of messages from Patroni's idle loop, and of minor steps of a change that Patroni also summarises
// in one line. They remain in Patroni's own log file.
var routineMessages = []string{
	"no action.", "Lock owner: ", "bootstrap in progress", "manual failover: demote in progress", "server signaled",
	"Got response from ", "Local timeline=", "primary_timeline=", "primary: history=",
	"cleared rewind state", "updated leader lock during promote",
	"closed patroni connection", "establishing a new patroni connection", "postmaster pid=", "Selected new etcd server ",
	"No PostgreSQL configuration items changed",
}

var (
	// progressPattern matches routine output of Patroni's subprocesses: pg_isready results, initdb progress, and PostgreSQL's
	// messages before it switches to its log file.
	progressPattern = regexp.MustCompile(` \.\.\. \S+ *$|:\d+ - (no response|rejecting connections|accepting connections) *$|^server signaled *$|\] (LOG|HINT):  `)
	// failurePattern matches their error messages.
	failurePattern = regexp.MustCompile(`^(pg_\w+|initdb): error: |\] (FATAL|PANIC):  `)
	// disconnectPattern matches the exceptions raised when a client closes its connection early, as health checks do.
	disconnectPattern = regexp.MustCompile(`^(ssl\.SSLEOFError|ssl\.SSLZeroReturnError|ConnectionResetError|BrokenPipeError)\b`)
)

const (
	requestFailed = "Exception happened during processing of request from "
	threadFailed  = "Exception in thread "
)

func isIndented(line string) bool {
	return strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t")
}

// IsLogContinuation reports whether line continues the log record in lines. Python writes a traceback below its message.
func IsLogContinuation(lines []string, line string) bool {
	last := lines[len(lines)-1]
	if line == traceback {
		return logLinePattern.MatchString(last) || slices.Contains(exceptionChainLines, last) || strings.HasPrefix(last, threadFailed)
	}
	if lines[0] != traceback && !strings.HasSuffix(lines[0], " "+traceback) && !slices.Contains(lines, traceback) {
		return false
	}
	// The exception follows the stack frames, which Python indents with spaces.
	return isIndented(line) || slices.Contains(exceptionChainLines, line) ||
		strings.HasPrefix(last, " ") && !logLinePattern.MatchString(line)
}

// ParseLogLine splits a record of Patroni's log into its level and message. If the record has a traceback, the exception is
// appended to the message. Other output, such as pg_basebackup's, defaults to the info level.
func ParseLogLine(record string) (slog.Level, string) {
	line, trace, _ := strings.Cut(record, "\n")
	level, msg := parseLogLine(line)
	if trace == "" {
		return level, msg
	}
	if line == traceback {
		level = slog.LevelError // uncaught exception
	}
	exception := ""
	for _, l := range strings.Split(trace, "\n") {
		if !isIndented(l) && l != traceback && !slices.Contains(exceptionChainLines, l) {
			exception = l
		}
	}
	if strings.HasPrefix(msg, threadFailed) {
		level = slog.LevelError
	}
	if disconnectPattern.MatchString(exception) && (msg == traceback || strings.HasPrefix(msg, threadFailed)) {
		level = slog.LevelDebug
	}
	if slices.ContainsFunc(exceptionChainLines, func(l string) bool { return strings.Contains(trace, l) }) {
		exception = run.Excerpt(trace) // the first exception of a chain has the cause
	}
	return level, strings.TrimPrefix(strings.TrimPrefix(strings.TrimSuffix(msg, ":")+": "+exception, strings.TrimSuffix(traceback, ":")),
		": ")
}

func parseLogLine(line string) (slog.Level, string) {
	m := logLinePattern.FindStringSubmatch(line)
	if m == nil {
		level := slog.LevelInfo
		switch {
		case failurePattern.MatchString(line):
			level = slog.LevelError
		case progressPattern.MatchString(line):
			level = slog.LevelDebug
		}
		return level, strings.TrimRight(line, " \r")
	}
	if m[1] == "INFO" && slices.ContainsFunc(routineMessages, func(p string) bool { return strings.HasPrefix(m[2], p) }) ||
		m[1] == "INFO" && (strings.HasPrefix(m[2], "pre_promote script") || strings.HasPrefix(m[2], "before_stop script")) &&
			strings.HasSuffix(strings.TrimSpace(m[2]), "exited with 0") ||
		m[1] == "WARNING" && strings.HasPrefix(m[2], requestFailed) { // the exception that follows sets the severity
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

package postgres

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/age"
)

const logTailBytes = 256 << 10

// serverLinePattern matches a server log line: time, PID, severity and text. Session lines do not match, because they have the
// user before the severity.
var serverLinePattern = regexp.MustCompile(`^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}) \S+ \[(\d+)\] ([A-Z]+):  (.*)$`)

// LogLine is a log line from the server itself rather than a session.
type LogLine struct{ At, PID, Severity, Text string }

// ParseLogLines returns the server's own lines in log.
func ParseLogLines(log string) (out []LogLine) {
	for line := range strings.Lines(log) {
		if m := serverLinePattern.FindStringSubmatch(strings.TrimRight(line, "\r\n")); m != nil {
			out = append(out, LogLine{m[1], m[2], m[3], m[4]})
		}
	}
	return out
}

// LogTail returns the end of a log file, or "" if it is unreadable. It reads only regular files, because PostgreSQL's user could
// plant a symlink or special file.
func LogTail(path string) string {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	data, _ := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-logTailBytes), logTailBytes))
	return string(data)
}

// NewestLogTail returns the end of the most recently modified text log in dir.
func NewestLogTail(dir string) string {
	newest, at := "", time.Time{}
	entries, _ := os.ReadDir(dir) // an unreadable directory yields no log
	for _, e := range entries {
		info, err := e.Info()
		if err != nil || !info.Mode().IsRegular() || filepath.Ext(e.Name()) == ".csv" {
			continue
		}
		if modified := age.Credible(info.ModTime(), time.Now()); newest == "" || modified.After(at) {
			newest, at = filepath.Join(dir, e.Name()), modified
		}
	}
	return LogTail(newest)
}

// ParseSingleUserError extracts the errors from the output of PostgreSQL in single-user mode, or returns "".
func ParseSingleUserError(text string) string {
	if !strings.Contains(text, "ERROR:") && !strings.Contains(text, "FATAL:") && !strings.Contains(text, "PANIC:") {
		return ""
	}
	if strings.Contains(text, "contains errors") {
		return ParseStartupError(text) // the preceding lines have the details
	}
	var lines []string
	inError := false
	for line := range strings.Lines(text) {
		m := logRE.FindStringSubmatch(line)
		switch {
		case m == nil:
			continue
		case m[1] == "HINT" || m[1] == "DETAIL":
		default:
			inError = m[1] != "LOG"
		}
		if inError {
			lines = append(lines, line)
		}
	}
	return ParseStartupError(strings.Join(lines, ""))
}

var logRE = regexp.MustCompile(`(LOG|FATAL|ERROR|HINT|DETAIL|PANIC):\s+(.*)`)

// ParseStartupError extracts the reason for a failed start from PostgreSQL's output.
func ParseStartupError(text string) string {
	var logged, fatal []string
	last, current := "", &fatal // current receives DETAIL and HINT lines
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		m := logRE.FindStringSubmatch(line)
		switch {
		case m == nil:
			if line != "" {
				last = line
			}
		case m[1] == "LOG":
			if !strings.Contains(m[2], "skipping missing configuration file") {
				logged = append(logged, m[2])
			}
			current = &logged
		case (m[1] == "HINT" || m[1] == "DETAIL") && len(*current) > 0:
			(*current)[len(*current)-1] += ": " + strings.TrimSuffix(m[2], ".")
		default:
			fatal = append(fatal, strings.TrimSuffix(m[2], "."))
			current = &fatal
		}
	}
	if len(logged) > 0 { // more specific than the FATAL "contains errors"
		return strings.Join(logged, "; ")
	}
	if len(fatal) > 0 {
		return strings.Join(fatal, ": ")
	}
	return last
}

const (
	// A replica retries every 5 s. It is stuck if its errors span minStuckDuration and the latest is at most maxStuckErrorAge
	// old. Patroni repairs most such replicas sooner.
	minStuckDuration, maxStuckErrorAge = 20 * time.Second, 15 * time.Second
	logTimeLayout                      = "2006-01-02 15:04:05.000"
)

// stuckReplicaPattern matches the errors that a replica logs when its primary can never supply the requested WAL.
var stuckReplicaPattern = regexp.MustCompile(`requested WAL segment \S+ has already been removed` +
	`|requested starting point \S+ on timeline \d+ is not in this server's history` +
	`|requested starting point \S+ is ahead of the WAL flush position of this server \S+` +
	`|highest timeline \d+ of the primary is behind recovery timeline \d+` +
	`|new timeline \d+ forked off current database system timeline \d+ before current recovery point \S+` +
	// PostgreSQL logs these once at the end of its own WAL, but repeats them if the primary's WAL does not continue it.
	`|record with incorrect prev-link \S+ at \S+|invalid resource manager ID \d+ at \S+` +
	`|incorrect resource manager data checksum in record at \S+` +
	`|database system identifier differs between the primary and standby`)

// StuckReplicaReason returns PostgreSQL's message explaining why a replica can no longer follow its primary, or "" if it still may.
func StuckReplicaReason(serverLog string, now time.Time) string {
	var first, last time.Time
	reason := ""
	for _, l := range ParseLogLines(serverLog) {
		at, err := time.Parse(logTimeLayout, l.At) // PostgreSQL logs in UTC
		match := stuckReplicaPattern.FindString(l.Text)
		if err != nil || match == "" || !age.Within(at, now, time.Minute) {
			continue
		}
		if first.IsZero() {
			first = at
		}
		last, reason = at, match
	}
	if reason == "" || last.Sub(first) < minStuckDuration || now.Sub(last) > maxStuckErrorAge {
		return ""
	}
	return reason
}

// streamErrorPattern matches the errors with which a WAL receiver ends.
var streamErrorPattern = regexp.MustCompile(`primary server|WAL stream|libpqwalreceiver|walreceiver due to timeout`)

// StreamError returns the last error of a replica's WAL receiver within the past minute, or "".
func StreamError(serverLog string, now time.Time) (text string) {
	for _, l := range ParseLogLines(serverLog) {
		at, err := time.Parse(logTimeLayout, l.At)
		failed := l.Severity == "FATAL" || l.Severity == "ERROR"
		if err == nil && failed && age.Within(at, now, time.Minute) && streamErrorPattern.MatchString(l.Text) {
			text = l.Text
		}
	}
	return text
}

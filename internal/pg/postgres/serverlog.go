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

package postgres

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// logTail is how much is read of the end of a log, in bytes.
const logTail = 256 << 10

// ownLine is a line that PostgreSQL has written about itself: time, process, severity
// and text. In one about a session, its user stands before the severity.
var ownLine = regexp.MustCompile(`^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}) \S+ \[(\d+)\] ([A-Z]+):  (.*)$`)

// LogLine is a line that PostgreSQL has written about itself.
type LogLine struct{ At, PID, Severity, Text string }

// LogLines returns those of a log.
func LogLines(log string) (out []LogLine) {
	for line := range strings.Lines(log) {
		if m := ownLine.FindStringSubmatch(strings.TrimRight(line, "\r\n")); m != nil {
			out = append(out, LogLine{m[1], m[2], m[3], m[4]})
		}
	}
	return out
}

// LogTail returns the end of a log, "" for one that cannot be read. The files belong
// to PostgreSQL's user, who could put something else there.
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
	data, _ := io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-logTail), logTail))
	return string(data)
}

// NewestLog returns the end of the log that PostgreSQL writes to, in its directory.
func NewestLog(dir string) string {
	newest, at := "", time.Time{}
	entries, _ := os.ReadDir(dir) // without a log there is nothing in it
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && info.ModTime().After(at) {
			newest, at = filepath.Join(dir, e.Name()), info.ModTime()
		}
	}
	return LogTail(newest)
}

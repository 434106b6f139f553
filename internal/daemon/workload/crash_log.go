package workload

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// maxLogRead bounds the work of one run in a flood of messages.
const maxLogRead = 64 << 20

// The patterns match lines of the CSV log. A client cannot imitate them, because each quote in its texts is doubled.
var (
	postmasterPattern = regexp.MustCompile(`^[^,"]+,,,(\d+),,[^"]*,LOG,00000,"([a-zA-Z](?:[^"]|"")*)"`)
	exitPattern       = regexp.MustCompile(`^.* \(PID \d+\) (?:was terminated by signal (\d+)|exited with exit code)`)
	orphanMessage     = []byte(`,FATAL,57P01,"terminating connection due to unexpected postmaster exit"`)
)

// crashParser finds crashes in the lines of the CSV log.
type crashParser struct {
	lastExit crash
	orphaned bool // the death of the current postmaster was reported
}

func (p *crashParser) parse(line []byte) (crash, bool) {
	if !p.orphaned && bytes.Contains(line, orphanMessage) {
		p.orphaned = true
		return crash{cause: "the postmaster ended unexpectedly"}, true
	}
	m := postmasterPattern.FindSubmatch(line)
	if m == nil {
		return crash{}, false
	}
	postmaster, _ := strconv.Atoi(string(m[1])) // the pattern admits only digits
	message := strings.ReplaceAll(string(m[2]), `""`, `"`)
	switch exit := exitPattern.FindStringSubmatch(message); {
	case exit != nil: // not yet a crash: background workers exit with code 1 routinely
		p.lastExit = crash{postmaster: postmaster, cause: message, killed: exit[1] == "9"}
	case strings.HasPrefix(message, "starting PostgreSQL"):
		p.orphaned = false
	case message == "terminating any other active server processes":
		return p.lastExit, p.lastExit.postmaster == postmaster
	}
	return crash{}, false
}

// logFollower reads the lines that PostgreSQL adds to its current CSV log, from the first call on.
type logFollower struct {
	dataDir, logDir string
	started         bool
	file            *os.File // stays open, so that the end of a rotated file is not missed
	offset          int64
}

func (f *logFollower) follow(visit func(line []byte)) error {
	isFirst := !f.started
	f.started = true
	readErr := f.readLines(visit)
	current, err := f.openCurrent()
	if errors.Is(err, fs.ErrNotExist) {
		return readErr
	}
	if err != nil {
		return err
	}
	info, err := current.Stat()
	if err != nil || f.isReading(info) {
		return errors.Join(readErr, err, current.Close())
	}
	f.close()
	f.file, f.offset = current, 0
	// A server that starts appends to the file of its weekday, whose earlier crashes are not news.
	if isFirst || !startsRecently(current) {
		f.offset = info.Size()
	}
	return f.readLines(visit)
}

// startsRecently reports whether the first record of a log is less than a minute old.
func startsRecently(log *os.File) bool {
	stamp := make([]byte, len(time.DateTime))
	_, _ = log.ReadAt(stamp, 0) // a short read does not parse
	at, err := time.Parse(time.DateTime, string(stamp))
	return err == nil && time.Since(at).Abs() < time.Minute
}

func (f *logFollower) isReading(other fs.FileInfo) bool {
	if f.file == nil {
		return false
	}
	info, err := f.file.Stat()
	return err == nil && os.SameFile(info, other)
}

func (f *logFollower) openCurrent() (*os.File, error) {
	names, err := fsx.ReadFile(filepath.Join(f.dataDir, "current_logfiles"))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(names)) {
		if path, ok := strings.CutPrefix(strings.TrimSpace(line), "csvlog "); ok {
			return fsx.Open(filepath.Join(f.logDir, filepath.Base(path)))
		}
	}
	return nil, fs.ErrNotExist
}

// readLines leaves an unfinished line for the next call, and passes a very long line in pieces.
func (f *logFollower) readLines(visit func(line []byte)) error {
	if f.file == nil {
		return nil
	}
	info, err := f.file.Stat()
	if err != nil || info.Size() == f.offset {
		return err
	}
	if info.Size() < f.offset {
		f.offset = 0
	}
	f.offset = max(f.offset, info.Size()-maxLogRead)
	lines := bufio.NewReaderSize(io.NewSectionReader(f.file, f.offset, info.Size()-f.offset), 32<<10)
	for {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		f.offset += int64(len(line))
		visit(line)
	}
}

func (f *logFollower) close() {
	if f.file != nil {
		_ = f.file.Close() // it was only read
		f.file = nil
	}
}

package supervisor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/tick"
)

const (
	tailPollInterval   = 500 * time.Millisecond
	offsetSaveInterval = 2 * time.Second
	maxRecentLines     = 20
	maxLine            = 64 << 10 // a longer line is split
	readChunk          = 64 << 10
	// Bounds on one poll, so that a flood does not keep the lock for ever.
	maxRead      = 16 << 20
	maxRecord    = 500 // lines
	maxRotations = 8
)

// tail follows a child's output file and logs it line by line. The offset is saved so that the next supervisor resumes there:
// after a crash lines may be logged twice, but none is skipped.
type tail struct {
	spec Spec
	log  *slog.Logger

	mu       sync.Mutex
	f        *os.File // nil until opened
	off      int64    // everything before it has been read
	partial  []byte   // read, but not yet a whole line
	record   []string // lines that may be continued; empty between polls
	ring     []string // last lines of this child
	saved    tailPos
	savedAt  time.Time
	collapse bool // the file system supports FALLOC_FL_COLLAPSE_RANGE
	failing  bool // the last poll failed, and that has been logged

	chunk [readChunk]byte // the buffer of each read

	stop chan struct{}
	done chan struct{}
}

// tailPos is saved in NAME.tail.
type tailPos struct {
	Dev    uint64 `json:"dev"`
	Inode  uint64 `json:"inode"`
	Offset int64  `json:"offset"`
}

// openOutput opens LogFile for appending, as the child's output. The child's user owns it, so that the child can reopen it as /dev/stderr.
func openOutput(s Spec) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(s.LogFile), 0o755); err != nil {
		return nil, fmt.Errorf("create log directory: %w", err)
	}
	f, err := os.OpenFile(s.LogFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NOFOLLOW, 0o640)
	if err != nil {
		return nil, fmt.Errorf("open log file: %w", err)
	}
	if s.User != nil {
		if err := f.Chown(int(s.User.UID), int(s.User.GID)); err != nil {
			return nil, errors.Join(fmt.Errorf("set owner of log file: %w", err), f.Close())
		}
	}
	return f, nil
}

// newTail starts to follow the log of s.
func newTail(s Spec, log *slog.Logger) *tail {
	t := &tail{spec: s, log: log, collapse: true, stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(t.done)
		for {
			select {
			case <-time.After(tick.Until(tailPollInterval)):
				t.poll(false)
			case <-t.stop:
				t.close()
				return
			}
		}
	}()
	return t
}

// shutdown reads the remaining output, saves the offset and stops the goroutine.
func (t *tail) shutdown() { close(t.stop); <-t.done }

// clearRecent discards the previous child's lines.
func (t *tail) clearRecent() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ring = nil
}

func (t *tail) recentLines() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]string(nil), t.ring...)
}

// poll reads new output. final means that the writer has exited, so an unterminated line is logged too.
func (t *tail) poll(final bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !final && t.isUpToDate() {
		return
	}
	err := t.read(final)
	t.logRecord()
	if err != nil && !t.failing {
		t.log.Warn("cannot follow the output", "file", t.spec.LogFile, "err", err)
	}
	t.failing = err != nil
}

// isUpToDate reports, with one system call, whether the file is read to its end and that position is saved.
func (t *tail) isUpToDate() bool {
	st, err := os.Lstat(t.spec.LogFile)
	if err != nil || t.failing || st.Size() != t.off || t.off >= t.spec.LogMax {
		return false
	}
	dev, inode := fileID(st)
	return t.saved == tailPos{Dev: dev, Inode: inode, Offset: t.off}
}

func (t *tail) read(final bool) error {
	if err := t.open(); err != nil || t.f == nil {
		return err
	}
	st, err := t.f.Stat()
	if err != nil {
		return fmt.Errorf("read size: %w", err)
	}
	if st.Size() < t.off {
		t.off, t.partial = 0, nil // truncated externally
	}
	for range maxRotations {
		if err := t.readMore(max(t.spec.LogMax-t.off, readChunk)); err != nil {
			return err
		}
		if t.off < t.spec.LogMax {
			break
		}
		if err := t.rotate(); err != nil {
			return err
		}
	}
	if final {
		t.flushPartial()
	}
	if time.Since(t.savedAt) >= offsetSaveInterval {
		return t.save()
	}
	return nil
}

// readMore reads to the end of the file, or about limit bytes.
func (t *tail) readMore(limit int64) error {
	buf := t.chunk[:]
	for end := t.off + limit; t.off < end; {
		n, err := t.f.ReadAt(buf, t.off)
		t.off += int64(n)
		t.split(buf[:n])
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read output: %w", err)
		}
	}
	return nil
}

// flushPartial treats an unterminated line as complete.
func (t *tail) flushPartial() {
	t.emit(t.partial)
	t.partial = nil
}

func (t *tail) split(data []byte) {
	for len(data) > 0 {
		i := bytes.IndexByte(data, '\n')
		if i < 0 {
			t.partial = append(t.partial, data...)
			if len(t.partial) > maxLine {
				t.flushPartial()
			}
			return
		}
		t.emit(append(t.partial, data[:i]...))
		t.partial, data = nil, data[i+1:]
	}
}

func (t *tail) emit(raw []byte) {
	for len(raw) > maxLine {
		t.emit(raw[:maxLine])
		raw = raw[maxLine:]
	}
	line := strings.TrimRight(strings.ToValidUTF8(string(raw), "\uFFFD"), "\r")
	if line == "" {
		return
	}
	t.addRecent(line)
	if continues := t.spec.Continues; len(t.record) == 0 || len(t.record) == maxRecord || continues == nil || !continues(t.record, line) {
		t.logRecord()
	}
	t.record = append(t.record, line)
}

// logRecord logs the pending record. A multi-line record is logged as a summary, and in full at Debug.
func (t *tail) logRecord() {
	if len(t.record) == 0 {
		return
	}
	text := strings.Join(t.record, "\n")
	level, msg := slog.LevelInfo, text
	if t.spec.ParseLine != nil {
		level, msg = t.spec.ParseLine(text)
	}
	t.log.Log(context.Background(), level, msg, "stream", "output")
	if len(t.record) > 1 {
		t.log.Debug(text, "stream", "output")
	}
	t.record = nil
}

// addRecent keeps only the innermost frame of a Python traceback, whose other frames would displace the exception that began a chain.
func (t *tail) addRecent(line string) {
	for strings.HasPrefix(line, `  File "`) && len(t.ring) > 0 && strings.HasPrefix(t.ring[len(t.ring)-1], "  ") {
		t.ring = t.ring[:len(t.ring)-1]
	}
	t.ring = append(t.ring, line)
	if len(t.ring) > maxRecentLines {
		t.ring = t.ring[1:]
	}
}

// open opens the log file on the first call, and again when another file has
// taken its place.
func (t *tail) open() error {
	st, err := os.Lstat(t.spec.LogFile)
	if err != nil {
		if t.f != nil || errors.Is(err, fs.ErrNotExist) {
			return nil // the child still has the old file open
		}
		return fmt.Errorf("find log file: %w", err)
	}
	if t.f != nil {
		if cur, err := t.f.Stat(); err == nil && os.SameFile(cur, st) {
			return nil
		}
		// Drain the old file before switching.
		if err := t.readMore(maxRead); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(t.spec.LogFile, os.O_RDWR|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("open log file: %w", err)
	}
	if t.f != nil {
		t.flushPartial()
		_ = t.f.Close()
		t.f, t.off = f, 0
		return nil
	}
	t.f = f
	return t.resume(f)
}

// resume sets the offset in an existing file to the previous supervisor's saved position, or else to the end.
func (t *tail) resume(f *os.File) error {
	st, err := f.Stat()
	if err != nil {
		return fmt.Errorf("read size: %w", err)
	}
	t.off = st.Size()
	var pos tailPos
	if err := fsx.ReadJSON(t.spec.file(".tail"), &pos); err == nil {
		if dev, ino := fileID(st); dev == pos.Dev && ino == pos.Inode {
			t.off = max(pos.Offset, 0)
			if t.off > st.Size() {
				t.off = 0
			}
		}
	}
	// Earlier lines are not logged again, but are shown in the status.
	buf := make([]byte, min(t.off, 4096))
	if n, err := f.ReadAt(buf, t.off-int64(len(buf))); err == nil || errors.Is(err, io.EOF) {
		lines := strings.Split(strings.ToValidUTF8(string(buf[:n]), "\uFFFD"), "\n")
		for i, line := range lines {
			if line != "" && (i > 0 || int64(len(buf)) == t.off) {
				t.addRecent(line)
			}
		}
	}
	return nil
}

func fileID(st fs.FileInfo) (dev, ino uint64) {
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		return uint64(sys.Dev), sys.Ino //nolint:unconvert // Dev is narrower on some architectures
	}
	return 0, 0
}

// save persists the offset, rewound to the start of an unterminated line.
func (t *tail) save() error { return t.saveAt(t.off - int64(len(t.partial))) }

func (t *tail) saveAt(off int64) error {
	st, err := t.f.Stat()
	if err != nil {
		return fmt.Errorf("read size: %w", err)
	}
	pos := tailPos{Offset: max(off, 0)}
	pos.Dev, pos.Inode = fileID(st)
	t.savedAt = time.Now()
	if pos == t.saved {
		return nil
	}
	if err := fsx.WriteJSON(t.spec.file(".tail"), pos, 0o600); err != nil {
		return fmt.Errorf("save position in output: %w", err)
	}
	t.saved = pos
	return nil
}

func (t *tail) close() {
	t.poll(false)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.f == nil {
		return
	}
	if err := t.save(); err != nil {
		t.log.Warn("cannot save the log read position", "err", err)
	}
	_ = t.f.Close()
	t.f = nil
}

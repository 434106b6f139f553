package logs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/age"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
)

// pollInterval is how often a followed log is polled.
const pollInterval = 300 * time.Millisecond

// Sink receives the records of a log.
type Sink struct {
	// Record is called for each record. An error stops the stream.
	Record func(Record) error
	// Past is called once at the end of the backlog: after the last record that existed when the stream started.
	Past func() error
}

// Stream reads a node's log into a sink, to the end or, with Query.Follow, until ctx is done.
type Stream func(ctx context.Context, q Query, sink Sink) error

// Files locates a node's log files.
type Files struct {
	Daemon   string // path of the daemon's log, which is rotated to NAME-TIME.log
	Postgres string // PostgreSQL's log directory
	// HAProxy and Pooler are the paths of those programs' output, which is rotated to NAME.1 and so on.
	HAProxy, Pooler string
}

// logReader reads a log that is rotated across several files.
type logReader struct {
	missingMsg string                     // error if there are no files; "" to allow that
	list       func() ([]string, error)   // oldest first
	begin      func(name string)          // optional; called before the first line of each file
	feed       func(line []byte) []Record // returns the records that the line completes
	flush      func() []Record            // returns the pending record
	// fork, if set, returns a reader for an older file, which must not disturb the state in which the newest file is followed.
	fork func() *logReader

	f       *os.File // newest file read so far
	partial []byte   // incomplete last line of f
	next    *os.File // successor of f, which may still grow
}

func (f Files) newReaders(q Query) []*logReader {
	var prevTime time.Time
	daemon := &logReader{
		missingMsg: "there is no log yet: " + f.Daemon, list: f.daemonFiles, flush: noRecords,
		feed: func(line []byte) []Record {
			r := Parse(line, prevTime)
			prevTime = r.Time
			return []Record{r}
		},
	}
	parser := &postgresParser{}
	db := &logReader{
		missingMsg: fmt.Sprintf("PostgreSQL has not written a log on this host yet (%s)", f.Postgres),
		list:       f.postgresFiles, feed: parser.feed, flush: parser.flush,
	}
	switch q.Component {
	case "":
		db.missingMsg = "" // a witness has none
		return []*logReader{daemon, db}
	case Postgres:
		return []*logReader{db}
	case Audit:
		return f.auditReaders(daemon)
	}
	return []*logReader{daemon}
}

func (f Files) daemonFiles() ([]string, error) {
	ext := filepath.Ext(f.Daemon)
	old, err := filepath.Glob(strings.TrimSuffix(f.Daemon, ext) + "-*" + ext)
	if err != nil {
		return nil, fmt.Errorf("list logs: %w", err)
	}
	slices.Sort(old) // their names end with the time
	if _, err := os.Stat(f.Daemon); err == nil {
		old = append(old, f.Daemon)
	}
	return old, nil
}

func (f Files) postgresFiles() ([]string, error) {
	return f.serverFiles(func(name string) bool { return !strings.HasSuffix(name, csvSuffix) })
}

func (f Files) csvFiles() ([]string, error) {
	return f.serverFiles(func(name string) bool { return strings.HasSuffix(name, csvSuffix) })
}

// serverFiles lists the selected files in PostgreSQL's log directory, oldest first.
func (f Files) serverFiles(selects func(name string) bool) ([]string, error) {
	entries, err := os.ReadDir(f.Postgres)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list logs: %w", err)
	}
	modTimes := map[string]time.Time{}
	var paths []string
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && selects(e.Name()) {
			path := filepath.Join(f.Postgres, e.Name())
			paths, modTimes[path] = append(paths, path), age.Credible(info.ModTime(), time.Now())
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return cmp.Or(modTimes[a].Compare(modTimes[b]), strings.Compare(a, b)) })
	return paths, nil
}

// Stream implements [Stream]. It works while the daemon is down.
func (f Files) Stream(ctx context.Context, q Query, sink Sink) error {
	if err := q.Check(); err != nil {
		return err
	}
	readers := f.newReaders(q)
	defer func() {
		for _, s := range readers {
			s.close()
		}
	}()
	var backlogs [][]Record
	for _, s := range readers {
		records, err := s.readBacklog(q)
		if err != nil {
			return err
		}
		backlogs = append(backlogs, records)
	}
	for _, r := range Newest(Merge(backlogs...), q.Lines) {
		if err := sink.Record(r); err != nil {
			return err
		}
	}
	if err := sink.Past(); err != nil || !q.Follow {
		return err
	}
	for q.Until.IsZero() || time.Now().Before(q.Until) {
		var fresh [][]Record
		for _, s := range readers {
			records, err := s.readNew()
			if err != nil {
				return err
			}
			fresh = append(fresh, records)
		}
		for _, r := range Merge(fresh...) {
			if !q.matches(r) {
				continue
			}
			if err := sink.Record(r); err != nil {
				return err
			}
		}
		if !poll.Sleep(ctx, pollInterval) {
			return nil
		}
	}
	return nil
}

// readBacklog returns the newest matching records. It leaves the newest file open at the read position.
func (l *logReader) readBacklog(q Query) ([]Record, error) {
	paths, err := l.list()
	if err != nil {
		return nil, err
	}
	if len(paths) == 0 && l.missingMsg != "" {
		return nil, errors.New(l.missingMsg)
	}
	var out []Record
	for _, path := range slices.Backward(paths) {
		f, err := fsx.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed by rotation
		}
		if err != nil {
			return nil, fmt.Errorf("open log: %w", err)
		}
		if info, err := f.Stat(); err == nil && l.f != nil && info.ModTime().Before(q.Since) {
			_ = f.Close()
			break
		}
		reader := l
		if l.f != nil && l.fork != nil {
			reader = l.fork()
		}
		reader.beginFile(f)
		records, rest, err := reader.readFile(f, q, q.Lines-len(out))
		if l.f == nil {
			l.f, l.partial = f, rest
		} else {
			_ = f.Close()
		}
		if err != nil {
			return nil, err
		}
		if out = append(records, out...); len(out) >= q.Lines {
			break
		}
	}
	return out, nil
}

func (l *logReader) beginFile(f *os.File) {
	if l.begin != nil {
		l.begin(filepath.Base(f.Name()))
	}
}

// readFile returns the last n matching records of f.
func (l *logReader) readFile(f *os.File, q Query, n int) (found []Record, rest []byte, err error) {
	keep := func(records []Record) {
		for _, r := range records {
			if n <= 0 || !q.matches(r) {
				continue
			}
			if found = append(found, r); len(found) >= 2*n { // trim rarely, to limit copying
				found = slices.Clone(Newest(found, n))
			}
		}
	}
	buf := make([]byte, 256<<10)
	for {
		k, err := f.Read(buf)
		rest = append(rest, buf[:k]...)
		for {
			line, after, ok := bytes.Cut(rest, []byte("\n"))
			if !ok {
				break
			}
			if rest = after; !isOlderThan(line, q.Since) {
				keep(l.feed(line))
			}
		}
		rest = bytes.Clone(rest)
		if errors.Is(err, io.EOF) {
			keep(l.flush())
			return Newest(found, n), rest, nil
		}
		if err != nil {
			return nil, nil, fmt.Errorf("read log: %w", err)
		}
	}
}

// isOlderThan reports whether a daemon log line predates since, without decoding its JSON.
func isOlderThan(line []byte, since time.Time) bool {
	text, ok := bytes.CutPrefix(line, []byte(`{"time":"`))
	if !ok || since.IsZero() {
		return false
	}
	at, _, _ := bytes.Cut(text, []byte(`"`))
	t, err := time.Parse(time.RFC3339Nano, string(at))
	return err == nil && t.Before(since)
}

// readNew returns the newly appended records, following rotations.
func (l *logReader) readNew() (out []Record, err error) {
	for {
		if l.f == nil {
			l.f = l.openNewest()
			if l.f == nil {
				return out, nil
			}
			l.beginFile(l.f)
		}
		l.rewindIfShortened()
		data, err := io.ReadAll(l.f)
		if err != nil {
			return out, fmt.Errorf("read log: %w", err)
		}
		l.partial = append(l.partial, data...)
		for {
			line, after, ok := bytes.Cut(l.partial, []byte("\n"))
			if !ok {
				break
			}
			l.partial = after
			out = append(out, l.feed(line)...)
		}
		switch {
		case len(data) > 0:
		case l.next != nil: // f has not grown since its successor appeared
			_ = l.f.Close()
			l.f, l.partial, l.next = l.next, nil, nil
			out = append(out, l.flush()...)
			l.beginFile(l.f)
		default:
			l.next = l.openNewest()
			if l.next == nil {
				return append(out, l.flush()...), nil
			}
		}
	}
}

// rewindIfShortened follows the rotation of a program's output, which removes the start of the file in place.
func (l *logReader) rewindIfShortened() {
	offset, _ := l.f.Seek(0, io.SeekCurrent)
	if info, err := l.f.Stat(); err == nil && info.Size() < offset {
		_, _ = l.f.Seek(0, io.SeekStart) // a failure shows in the next read
		l.partial = nil
	}
}

// openNewest opens the newest file, or returns nil if it is already being read.
func (l *logReader) openNewest() *os.File {
	paths, err := l.list()
	if err != nil || len(paths) == 0 {
		return nil
	}
	next, err := fsx.Open(paths[len(paths)-1])
	if err != nil {
		return nil
	}
	if l.f == nil {
		return next
	}
	now, err := next.Stat()
	old, oldErr := l.f.Stat()
	if err != nil || oldErr != nil || os.SameFile(now, old) {
		_ = next.Close()
		return nil
	}
	return next
}

func (l *logReader) close() {
	for _, f := range []*os.File{l.f, l.next} {
		if f != nil {
			_ = f.Close() // read-only
		}
	}
}

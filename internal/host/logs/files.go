package logs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// poll is how often a log that is followed is looked at.
const poll = 300 * time.Millisecond

// Sink takes a log as it is read.
type Sink struct {
	// Record takes the next; an error of it ends the reading.
	Record func(Record) error
	// Past is called once, after the last record that was there at the beginning.
	Past func() error
}

// Stream reads one node's log into a sink, until its end or, if it is followed,
// until ctx ends.
type Stream func(ctx context.Context, q Query, to Sink) error

// Files are a node's logs on its disk.
type Files struct {
	Daemon   string // path of the daemon's log, which is rotated to NAME-TIME.log
	Postgres string // directory of PostgreSQL's
}

// series is a log in several files, the newest of which is written to.
type series struct {
	missing string                     // error for when there is none; "" = that is no error
	list    func() ([]string, error)   // the oldest first
	feed    func(line []byte) []Record // records that the line has completed
	flush   func() []Record            // what nothing more will be added to

	f    *os.File // the newest that has been read
	rest []byte   // of it, not yet a whole line
	next *os.File // has taken f's place; f may still get something
}

func (f Files) series(q Query) []*series {
	var before time.Time
	daemon := &series{
		missing: "there is no log yet: " + f.Daemon, list: f.daemonFiles, flush: func() []Record { return nil },
		feed: func(line []byte) []Record {
			r := Parse(line, before)
			before = r.Time
			return []Record{r}
		},
	}
	own := &server{}
	db := &series{
		missing: fmt.Sprintf("PostgreSQL has written no log on this host yet (%s)", f.Postgres),
		list:    f.postgresFiles, feed: own.feed, flush: own.flush,
	}
	switch q.Component {
	case "":
		db.missing = "" // a witness has none
		return []*series{daemon, db}
	case Postgres:
		return []*series{db}
	}
	return []*series{daemon}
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
	entries, err := os.ReadDir(f.Postgres)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list logs: %w", err)
	}
	at := map[string]time.Time{}
	var paths []string
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			path := filepath.Join(f.Postgres, e.Name())
			paths, at[path] = append(paths, path), info.ModTime()
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return cmp.Or(at[a].Compare(at[b]), strings.Compare(a, b)) })
	return paths, nil
}

// Stream is a [Stream]. It works while the daemon is down.
func (f Files) Stream(ctx context.Context, q Query, to Sink) error {
	if err := q.Check(); err != nil {
		return err
	}
	all := f.series(q)
	defer func() {
		for _, s := range all {
			s.close()
		}
	}()
	var past [][]Record
	for _, s := range all {
		records, err := s.past(q)
		if err != nil {
			return err
		}
		past = append(past, records)
	}
	for _, r := range Newest(Merge(past...), q.Lines) {
		if err := to.Record(r); err != nil {
			return err
		}
	}
	if err := to.Past(); err != nil || !q.Follow {
		return err
	}
	for q.Until.IsZero() || time.Now().Before(q.Until) {
		var fresh [][]Record
		for _, s := range all {
			records, err := s.read()
			if err != nil {
				return err
			}
			fresh = append(fresh, records)
		}
		for _, r := range Merge(fresh...) {
			if !q.wants(r) {
				continue
			}
			if err := to.Record(r); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(poll):
		}
	}
	return nil
}

// past returns the newest records that are wanted, and leaves the newest file open
// at the place up to which it was read.
func (s *series) past(q Query) ([]Record, error) {
	paths, err := s.list()
	if err != nil {
		return nil, err
	}
	if len(paths) == 0 && s.missing != "" {
		return nil, errors.New(s.missing)
	}
	var out []Record
	for _, path := range slices.Backward(paths) {
		f, err := fsx.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // rotated away meanwhile
		}
		if err != nil {
			return nil, fmt.Errorf("open log: %w", err)
		}
		if info, err := f.Stat(); err == nil && s.f != nil && info.ModTime().Before(q.Since) {
			_ = f.Close()
			break
		}
		records, rest, err := s.readFile(f, q, q.Lines-len(out))
		if s.f == nil {
			s.f, s.rest = f, rest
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

// readFile returns the last n records of f that are wanted.
func (s *series) readFile(f *os.File, q Query, n int) (found []Record, rest []byte, err error) {
	keep := func(records []Record) {
		for _, r := range records {
			if n <= 0 || !q.wants(r) {
				continue
			}
			if found = append(found, r); len(found) >= 2*n { // so that little is copied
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
			if rest = after; !older(line, q.Since) {
				keep(s.feed(line))
			}
		}
		rest = bytes.Clone(rest)
		if errors.Is(err, io.EOF) {
			keep(s.flush())
			return Newest(found, n), rest, nil
		}
		if err != nil {
			return nil, nil, fmt.Errorf("read log: %w", err)
		}
	}
}

// older says cheaply of a line of the daemon's log that it is from before a time.
func older(line []byte, since time.Time) bool {
	text, ok := bytes.CutPrefix(line, []byte(`{"time":"`))
	if !ok || since.IsZero() {
		return false
	}
	at, _, _ := bytes.Cut(text, []byte(`"`))
	t, err := time.Parse(time.RFC3339Nano, string(at))
	return err == nil && t.Before(since)
}

// read returns what was appended, and goes on with the next file when the log is
// rotated.
func (s *series) read() (out []Record, err error) {
	for {
		if s.f == nil {
			if s.f = s.newest(); s.f == nil {
				return out, nil
			}
		}
		data, err := io.ReadAll(s.f)
		if err != nil {
			return out, fmt.Errorf("read log: %w", err)
		}
		s.rest = append(s.rest, data...)
		for {
			line, after, ok := bytes.Cut(s.rest, []byte("\n"))
			if !ok {
				break
			}
			s.rest = bytes.Clone(after)
			out = append(out, s.feed(line)...)
		}
		switch {
		case len(data) > 0:
		case s.next != nil: // and nothing has come since it was there
			_ = s.f.Close()
			s.f, s.rest, s.next = s.next, nil, nil
		default:
			if s.next = s.newest(); s.next == nil {
				return append(out, s.flush()...), nil
			}
		}
	}
}

// newest opens the newest file, unless that is the one that is read.
func (s *series) newest() *os.File {
	paths, err := s.list()
	if err != nil || len(paths) == 0 {
		return nil
	}
	next, err := fsx.Open(paths[len(paths)-1])
	if err != nil {
		return nil
	}
	if s.f == nil {
		return next
	}
	now, err := next.Stat()
	old, oldErr := s.f.Stat()
	if err != nil || oldErr != nil || os.SameFile(now, old) {
		_ = next.Close()
		return nil
	}
	return next
}

func (s *series) close() {
	for _, f := range []*os.File{s.f, s.next} {
		if f != nil {
			_ = f.Close() // it was only read
		}
	}
}

// LastError returns the daemon's last error message since a time, that at which the host became
// this node, and when it was, for when it is down: it may be from long before.
func (f Files) LastError(since time.Time) string {
	last := ""
	err := f.Stream(context.Background(), Query{Component: Pgha, Since: since, Level: slog.LevelError, Lines: 1}, Sink{
		Record: func(r Record) error {
			last = strings.TrimSuffix(fmt.Sprintf("%s: %v", r.Msg, cmp.Or[any](r.Fields["err"], "")), ": ")
			if text, ok := r.Fields["text"].(string); ok && r.Msg == "event" {
				last = text
			}
			last += r.Time.UTC().Format(" (" + time.DateTime + " UTC)")
			return nil
		},
		Past: func() error { return nil },
	})
	if err != nil {
		return ""
	}
	return last
}

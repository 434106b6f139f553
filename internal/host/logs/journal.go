package logs

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

// syslogIdentifier is the tag for journalctl -t.
const syslogIdentifier = "pgha"

// StderrIsJournal reports whether standard error is connected to the journal.
func StderrIsJournal() bool {
	ok, err := journal.StderrIsJournalStream()
	return err == nil && ok && journal.Enabled()
}

// Journal is a handler that writes records to systemd's journal with their priority
// and each attribute as a field: PGHA_COMPONENT, PGHA_ERR and so on.
type Journal struct {
	level    slog.Leveler
	fallback slog.Handler // gets the records that the journal rejects
	attrs    []slog.Attr  // keys are prefixed with their group names
	group    string
	send     sender
}

type sender func(message string, priority journal.Priority, fields map[string]string) error

// journalTimeout limits the wait for a hung journal, which must not delay a failover.
const journalTimeout = 100 * time.Millisecond

// withSendTimeout wraps send so that it stops waiting after journalTimeout. Further records are dropped until the blocked call returns.
func withSendTimeout(send sender) sender {
	var blocked atomic.Bool
	return func(message string, priority journal.Priority, fields map[string]string) error {
		if blocked.Load() {
			return nil
		}
		var err error
		done := make(chan struct{})
		go func() {
			defer close(done)
			err = send(message, priority, fields)
		}()
		timeout := time.NewTimer(journalTimeout)
		defer timeout.Stop()
		select {
		case <-done:
			return err
		case <-timeout.C:
		}
		blocked.Store(true)
		go func() {
			<-done
			blocked.Store(false)
		}()
		return nil
	}
}

// NewJournal returns a handler for records at or above level. Records that the journal rejects go to fallback.
func NewJournal(level slog.Leveler, fallback slog.Handler) *Journal {
	return &Journal{level: level, fallback: fallback, send: withSendTimeout(journal.Send)}
}

// Enabled implements slog.Handler.
func (j *Journal) Enabled(_ context.Context, l slog.Level) bool { return l >= j.level.Level() }

// WithAttrs implements slog.Handler.
func (j *Journal) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *j
	next.attrs = slices.Clone(j.attrs)
	for _, a := range attrs {
		next.attrs = flatten(next.attrs, j.group, a)
	}
	next.fallback = j.fallback.WithAttrs(attrs)
	return &next
}

// WithGroup implements slog.Handler.
func (j *Journal) WithGroup(name string) slog.Handler {
	if name == "" {
		return j
	}
	next := *j
	next.group, next.fallback = j.group+name+".", j.fallback.WithGroup(name)
	return &next
}

// Handle implements slog.Handler.
func (j *Journal) Handle(ctx context.Context, r slog.Record) error {
	attrs := slices.Clone(j.attrs)
	r.Attrs(func(a slog.Attr) bool {
		attrs = flatten(attrs, j.group, a)
		return true
	})
	rec := Record{Level: r.Level, Component: Pgha, Msg: r.Message, Fields: map[string]any{}}
	fields := map[string]string{"SYSLOG_IDENTIFIER": syslogIdentifier}
	for _, a := range attrs {
		text := a.Value.String()
		if a.Key == "component" {
			rec.Component = text
		} else {
			rec.Fields[a.Key] = text
		}
		fields[fieldName(a.Key)] = text
	}
	if err := j.send(rec.Component+": "+rec.body(), priority(r.Level), fields); err != nil {
		return j.fallback.Handle(ctx, r)
	}
	return nil
}

// flatten resolves an attribute and appends it, expanding groups.
func flatten(to []slog.Attr, group string, a slog.Attr) []slog.Attr {
	a.Value = a.Value.Resolve()
	if a.Value.Kind() != slog.KindGroup {
		if a.Key == "" {
			return to
		}
		return append(to, slog.Attr{Key: group + a.Key, Value: a.Value})
	}
	if a.Key != "" {
		group += a.Key + "."
	}
	for _, in := range a.Value.Group() {
		to = flatten(to, group, in)
	}
	return to
}

// fieldName converts a key to a journal field name of capitals, digits and _. The prefix avoids the journal's reserved fields.
func fieldName(key string) string {
	name := strings.Map(func(c rune) rune {
		switch {
		case c >= 'a' && c <= 'z':
			return c - 'a' + 'A'
		case c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
			return c
		}
		return '_'
	}, key)
	name = "PGHA_" + name
	return name[:min(len(name), 64)]
}

func priority(l slog.Level) journal.Priority {
	switch {
	case l >= slog.LevelError:
		return journal.PriErr
	case l >= slog.LevelWarn:
		return journal.PriWarning
	case l >= slog.LevelInfo:
		return journal.PriInfo
	}
	return journal.PriDebug
}

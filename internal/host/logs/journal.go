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

// identifier is what journalctl -t takes.
const identifier = "pgha"

// InJournal says whether what this process writes to standard error goes to the
// journal.
func InJournal() bool {
	is, err := journal.StderrIsJournalStream()
	return err == nil && is && journal.Enabled()
}

// Journal is a handler that writes records to systemd's journal with their priority
// and each attribute as a field: PGHA_COMPONENT, PGHA_ERR and so on.
type Journal struct {
	level slog.Leveler
	other slog.Handler // takes what the journal does not
	attrs []slog.Attr  // with the names of their groups before theirs
	group string
	send  sender
}

type sender func(message string, priority journal.Priority, fields map[string]string) error

// journalPatience is for how long a record waits for a journal that hangs. A failover must not.
const journalPatience = 100 * time.Millisecond

// patient gives a sender up that hangs, and until it has returned drops what comes next.
func patient(send sender) sender {
	var hangs atomic.Bool
	return func(message string, priority journal.Priority, fields map[string]string) error {
		if hangs.Load() {
			return nil
		}
		var err error
		done := make(chan struct{})
		go func() {
			defer close(done)
			err = send(message, priority, fields)
		}()
		late := time.NewTimer(journalPatience)
		defer late.Stop()
		select {
		case <-done:
			return err
		case <-late.C:
		}
		hangs.Store(true)
		go func() {
			<-done
			hangs.Store(false)
		}()
		return nil
	}
}

// NewJournal returns a handler for records of a level and above. What the journal
// refuses goes to other.
func NewJournal(level slog.Leveler, other slog.Handler) *Journal {
	return &Journal{level: level, other: other, send: patient(journal.Send)}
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
	next.other = j.other.WithAttrs(attrs)
	return &next
}

// WithGroup implements slog.Handler.
func (j *Journal) WithGroup(name string) slog.Handler {
	if name == "" {
		return j
	}
	next := *j
	next.group, next.other = j.group+name+".", j.other.WithGroup(name)
	return &next
}

// Handle implements slog.Handler.
func (j *Journal) Handle(ctx context.Context, r slog.Record) error {
	attrs := slices.Clone(j.attrs)
	r.Attrs(func(a slog.Attr) bool {
		attrs = flatten(attrs, j.group, a)
		return true
	})
	shown := Record{Level: r.Level, Component: Pgha, Msg: r.Message, Fields: map[string]any{}}
	fields := map[string]string{"SYSLOG_IDENTIFIER": identifier}
	for _, a := range attrs {
		text := a.Value.String()
		if a.Key == "component" {
			shown.Component = text
		} else {
			shown.Fields[a.Key] = text
		}
		fields[fieldName(a.Key)] = text
	}
	if err := j.send(shown.Component+": "+shown.body(), priority(r.Level), fields); err != nil {
		return j.other.Handle(ctx, r)
	}
	return nil
}

// flatten resolves an attribute and adds it, or those of a group.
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

// fieldName is an attribute's name in the journal: capitals, digits and _, and
// none that means something to the journal itself.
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

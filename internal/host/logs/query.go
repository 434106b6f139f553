package logs

import (
	"fmt"
	"log/slog"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// MaxLines limits the backlog read from a node's log.
const MaxLines = 100_000

// Query selects log records.
type Query struct {
	// Component is a name from [Components]. "" selects all of them, without the client session records of PostgreSQL and HAProxy.
	Component    string
	Since, Until time.Time  // zero means no limit; Until also stops Follow
	Level        slog.Level // minimum level
	Lines        int        // number of most recent records; at most MaxLines
	Follow       bool       // keep streaming new records
	OnPast       func()     // if set, Aggregate calls it after the backlog
}

// Check returns an error if the query is invalid.
func (q Query) Check() error {
	switch {
	case q.Component != "" && !slices.Contains(Components, q.Component):
		return fmt.Errorf("there is no component %q: use one of %s", q.Component, strings.Join(Components, ", "))
	case q.Lines < 0:
		return fmt.Errorf("%d lines cannot be shown: use 0 or more", q.Lines)
	case !q.Since.IsZero() && !q.Until.IsZero() && q.Until.Before(q.Since):
		return fmt.Errorf("the end time %s is before the start time %s",
			q.Until.Local().Format(time.DateTime), q.Since.Local().Format(time.DateTime))
	}
	return nil
}

// proxySessionPattern matches HAProxy's log line for a client session.
var proxySessionPattern = regexp.MustCompile(`^\S+:\d+ \[`)

// ParseLevel parses a level name, ignoring case.
func ParseLevel(s string) (slog.Level, error) {
	switch strings.ToLower(s) {
	case "", "debug":
		return slog.LevelDebug, nil
	case "info":
		return slog.LevelInfo, nil
	case "warn", "warning":
		return slog.LevelWarn, nil
	case "error", "err":
		return slog.LevelError, nil
	}
	return 0, fmt.Errorf("there is no level %q: use debug, info, warn or error", s)
}

func (q Query) matches(r Record) bool {
	if r.Level < q.Level || r.Time.Before(q.Since) || !q.Until.IsZero() && r.Time.After(q.Until) {
		return false
	}
	fromServer := r.Fields[fieldSeverity] != nil // from PostgreSQL's own log, not the daemon's
	switch q.Component {
	case "":
		if fromServer {
			return r.Fields[fieldSession] == nil && r.Level > slog.LevelDebug || r.Fields[fieldSeverity] == "PANIC"
		}
		return r.Component != "haproxy" || !proxySessionPattern.MatchString(r.Msg)
	case Postgres:
		return fromServer
	case Pgha:
		// The daemon component that monitors PostgreSQL logs as "postgres".
		return !fromServer && (r.Component == Pgha || r.Component == Postgres || !slices.Contains(Components, r.Component))
	}
	return r.Component == q.Component
}

// Values encodes the query as URL parameters.
func (q Query) Values() url.Values {
	v := url.Values{"level": {strconv.Itoa(int(q.Level))}, "lines": {strconv.Itoa(q.Lines)}}
	if q.Component != "" {
		v.Set("component", q.Component)
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			v.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	if q.Follow {
		v.Set("follow", "1")
	}
	return v
}

// ParseValues decodes and validates a query encoded by Values.
func ParseValues(v url.Values) (Query, error) {
	q := Query{Component: v.Get("component"), Follow: v.Get("follow") != "", Level: slog.LevelDebug, Lines: MaxLines}
	for name, to := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		s := v.Get(name)
		if s == "" {
			continue
		}
		t, err := time.Parse(time.RFC3339Nano, s)
		if err != nil {
			return q, fmt.Errorf("%s %q is not a time: use a form such as 2026-01-31T12:00:00Z", name, s)
		}
		*to = t
	}
	for name, set := range map[string]func(int){"level": func(n int) { q.Level = slog.Level(n) },
		"lines": func(n int) { q.Lines = min(n, MaxLines) }} {
		s := v.Get(name)
		if s == "" {
			continue
		}
		n, err := strconv.Atoi(s)
		if err != nil {
			return q, fmt.Errorf("%s %q is not a number", name, s)
		}
		set(n)
	}
	return q, q.Check()
}

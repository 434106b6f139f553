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

// MaxLines is the most that is read back of one node's log.
const MaxLines = 100_000

// Query says which records are wanted.
type Query struct {
	// Component is one of [Components]; "" is all, of PostgreSQL and HAProxy what they
	// say of themselves, without their clients' sessions.
	Component    string
	Since, Until time.Time  // zero: no limit; Until ends a log that is followed too
	Level        slog.Level // and above
	Lines        int        // the newest so many of the past; at most MaxLines
	Follow       bool       // go on as records come
}

// Check refuses a query that cannot be answered.
func (q Query) Check() error {
	switch {
	case q.Component != "" && !slices.Contains(Components, q.Component):
		return fmt.Errorf("there is no component %q: use one of %s", q.Component, strings.Join(Components, ", "))
	case q.Lines < 0:
		return fmt.Errorf("%d lines cannot be shown: use 0 or more", q.Lines)
	case !q.Since.IsZero() && !q.Until.IsZero() && q.Until.Before(q.Since):
		return fmt.Errorf("the end, %s, is before the beginning, %s", q.Until.Local().Format(time.DateTime), q.Since.Local().Format(time.DateTime))
	}
	return nil
}

// proxySession begins HAProxy's line about a client's session.
var proxySession = regexp.MustCompile(`^\S+:\d+ \[`)

// ParseLevel reads a level as people write it.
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

// wants says whether a record is one of those that are asked for.
func (q Query) wants(r Record) bool {
	if r.Level < q.Level || r.Time.Before(q.Since) || !q.Until.IsZero() && r.Time.After(q.Until) {
		return false
	}
	fromServer := r.Fields[fieldSeverity] != nil // PostgreSQL's own log, and not pgha's view of it
	switch q.Component {
	case "":
		if fromServer {
			return r.Fields[fieldSession] == nil && r.Level > slog.LevelDebug || r.Fields[fieldSeverity] == "PANIC"
		}
		return r.Component != "haproxy" || !proxySession.MatchString(r.Msg)
	case Postgres:
		return fromServer
	case Pgha:
		// Its part that watches PostgreSQL tells as "postgres".
		return !fromServer && (r.Component == Pgha || r.Component == Postgres || !slices.Contains(Components, r.Component))
	}
	return r.Component == q.Component
}

// Values writes the query for a URL.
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

// ParseValues is the reverse of Values. It refuses what Check refuses.
func ParseValues(v url.Values) (Query, error) {
	q := Query{Component: v.Get("component"), Follow: v.Get("follow") != "", Level: slog.LevelDebug, Lines: MaxLines}
	for name, to := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		s := v.Get(name)
		if s == "" {
			continue
		}
		t, err := time.Parse(time.RFC3339Nano, s)
		if err != nil {
			return q, fmt.Errorf("%s %q is no time as 2026-01-31T12:00:00Z", name, s)
		}
		*to = t
	}
	for name, set := range map[string]func(int){"level": func(n int) { q.Level = slog.Level(n) }, "lines": func(n int) { q.Lines = min(n, MaxLines) }} {
		s := v.Get(name)
		if s == "" {
			continue
		}
		n, err := strconv.Atoi(s)
		if err != nil {
			return q, fmt.Errorf("%s %q is no number", name, s)
		}
		set(n)
	}
	return q, q.Check()
}

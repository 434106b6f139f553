package logs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Component names of records.
const (
	Pgha     = "pgha"
	Postgres = "postgres"
	Audit    = "audit"
)

// Components lists the values of Query.Component. "pgha" is the daemon without its children and etcd; "postgres" is PostgreSQL's own log.
// "audit" has the input of an [AuditTrail].
var Components = []string{Pgha, "etcd", "patroni", Postgres, "haproxy", "pgbouncer", Audit}

// Record is a log entry.
type Record struct {
	Time      time.Time
	Level     slog.Level
	Component string
	Node      string // "" if only a single node is shown
	Msg       string
	// Fields holds the other attributes. An unparsable record has none.
	Fields map[string]any

	line   []byte // original JSON, if any
	source string // the address and port of PostgreSQL's client; "" on the Unix socket
}

// Parse parses a line of the daemon's log. A line truncated by a crash becomes the message of a record dated prevTime.
func Parse(line []byte, prevTime time.Time) Record {
	var m map[string]any
	if json.Unmarshal(line, &m) != nil {
		return Record{Time: prevTime, Msg: strings.ToValidUTF8(string(line), "\uFFFD")}
	}
	r := Record{Time: prevTime, Fields: m, line: bytes.Clone(line)}
	if at, ok := m["time"].(string); ok {
		if t, err := time.Parse(time.RFC3339Nano, at); err == nil {
			r.Time = t
		}
	}
	if level, ok := m["level"].(string); ok {
		_ = r.Level.UnmarshalText([]byte(level)) // an unknown level stays info
	}
	r.Component, _ = m["component"].(string)
	if msg, ok := m["msg"].(string); ok {
		r.Msg = msg
	} else if m["msg"] != nil {
		r.Msg = fmt.Sprint(m["msg"])
	}
	for _, k := range []string{"time", "level", "component", "msg"} {
		delete(m, k)
	}
	return r
}

// JSON returns the record as a line in the log file's format, plus the node name under "host" if set.
func (r Record) JSON() []byte {
	line := r.line
	if line == nil {
		m := map[string]any{"time": r.Time.Format(time.RFC3339Nano), "level": r.Level.String(), "component": r.Component, "msg": r.Msg}
		for k, v := range r.Fields {
			m[k] = v
		}
		var err error
		if line, err = json.Marshal(m); err != nil {
			line = []byte("{}") // unreachable: strings and numbers always marshal
		}
	}
	if r.Node == "" || len(line) < 2 {
		return line
	}
	out := append([]byte(`{"host":`), strconv.Quote(r.Node)...)
	if line[1] != '}' {
		out = append(out, ',')
	}
	return append(out, line[1:]...)
}

// Text formats the record for humans, in local time and prefixed with the node name if set. Continuation lines are indented.
func (r Record) Text() string {
	text := fmt.Sprintf("%s %-5s %-9s %s", r.Time.Local().Format("2006-01-02 15:04:05.000"), r.Level, r.Component, r.body())
	if r.Node != "" {
		text = fmt.Sprintf("%-8s ", r.Node) + text
	}
	return strings.ReplaceAll(strings.TrimRight(Printable(text, "\n\t"), "\n "), "\n", "\n    ")
}

// Printable replaces control characters that are not in keep with spaces. Untrusted clients can get names logged, and must not
// control the terminal.
func Printable(text, keep string) string {
	return strings.Map(func(r rune) rune {
		if (r < ' ' || r >= 0x7f && r < 0xa0) && !strings.ContainsRune(keep, r) {
			return ' '
		}
		return r
	}, text)
}

// body returns the message followed by its informative attributes.
func (r Record) body() string {
	var b strings.Builder
	b.WriteString(r.Msg)
	for _, k := range slices.Sorted(maps.Keys(r.Fields)) {
		v := fmt.Sprint(r.Fields[k])
		if number, ok := r.Fields[k].(float64); ok {
			v = strconv.FormatFloat(number, 'f', -1, 64) // without an exponent
		}
		if k == "stream" || v == "" || r.Fields[k] == nil || isRedundantField(r, k, v) {
			continue
		}
		if strings.ContainsAny(v, " \t\n\"=") {
			v = strconv.Quote(v)
		}
		fmt.Fprintf(&b, " %s=%s", k, v)
	}
	return b.String()
}

// isRedundantField reports whether a field of a PostgreSQL record is omitted from text output: the PID, or a severity that the
// level already conveys.
func isRedundantField(r Record, field, value string) bool {
	return r.Fields[fieldSeverity] != nil && (field == "pid" || field == fieldSeverity && value != "FATAL" && value != "PANIC")
}

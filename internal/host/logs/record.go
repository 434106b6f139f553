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
)

// Components are those that can be asked for. "pgha" is the daemon without its
// children and etcd; "postgres" is PostgreSQL's own log.
var Components = []string{Pgha, "etcd", "patroni", Postgres, "haproxy", "pgbouncer"}

// Record is an entry of a log.
type Record struct {
	Time      time.Time
	Level     slog.Level
	Component string
	Node      string // whose it is; "" where only one node is shown
	Msg       string
	// Fields are the other attributes. A record that could not be understood has none.
	Fields map[string]any

	line []byte // its JSON form, if it was read as such
}

// Parse reads a line of the daemon's log. One that a crash has cut off becomes a
// record with the line as its message and the time of the one before it.
func Parse(line []byte, before time.Time) Record {
	var m map[string]any
	if json.Unmarshal(line, &m) != nil {
		return Record{Time: before, Msg: strings.ToValidUTF8(string(line), "\uFFFD")}
	}
	r := Record{Time: before, Fields: m, line: bytes.Clone(line)}
	if at, ok := m["time"].(string); ok {
		if t, err := time.Parse(time.RFC3339Nano, at); err == nil {
			r.Time = t
		}
	}
	if level, ok := m["level"].(string); ok {
		_ = r.Level.UnmarshalText([]byte(level)) // another word leaves it at info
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

// JSON is the record on one line, for programs: as the log file has it, with the
// name of the node under "host" where there is one.
func (r Record) JSON() []byte {
	line := r.line
	if line == nil {
		m := map[string]any{"time": r.Time.Format(time.RFC3339Nano), "level": r.Level.String(), "component": r.Component, "msg": r.Msg}
		for k, v := range r.Fields {
			m[k] = v
		}
		var err error
		if line, err = json.Marshal(m); err != nil {
			line = []byte("{}") // texts and numbers always have a form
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

// Text is the record for people, in local time, with the name of the node in front
// where there is one. The lines of its message below the first are indented.
func (r Record) Text() string {
	text := fmt.Sprintf("%s %-5s %-9s %s", r.Time.Local().Format("2006-01-02 15:04:05.000"), r.Level, r.Component, r.body())
	if r.Node != "" {
		text = fmt.Sprintf("%-8s ", r.Node) + text
	}
	return strings.ReplaceAll(strings.TrimRight(Printable(text, "\n\t"), "\n "), "\n", "\n    ")
}

// Printable takes out of a text what would steer a terminal, but for what is to be kept:
// strangers can have their names logged.
func Printable(text, keep string) string {
	return strings.Map(func(r rune) rune {
		if (r < ' ' || r >= 0x7f && r < 0xa0) && !strings.ContainsRune(keep, r) {
			return ' '
		}
		return r
	}, text)
}

// body is the message with the attributes that say something.
func (r Record) body() string {
	var b strings.Builder
	b.WriteString(r.Msg)
	for _, k := range slices.Sorted(maps.Keys(r.Fields)) {
		v := fmt.Sprint(r.Fields[k])
		if k == "stream" || v == "" || r.Fields[k] == nil || ordinary(r, k, v) {
			continue
		}
		if strings.ContainsAny(v, " \t\n\"=") {
			v = strconv.Quote(v)
		}
		fmt.Fprintf(&b, " %s=%s", k, v)
	}
	return b.String()
}

// ordinary says of a field of PostgreSQL's own log that the level tells as much.
func ordinary(r Record, field, value string) bool {
	return r.Fields[fieldSeverity] != nil && (field == "pid" || field == fieldSeverity && value != "FATAL" && value != "PANIC")
}

package logs

import (
	"cmp"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Fields of PostgreSQL's records.
const (
	fieldSeverity = "severity" // PostgreSQL's name for the level
	fieldSession  = "session"  // user@database/application address; client sessions only
)

var (
	// postgresLinePattern matches pgha's log_line_prefix: time, zone, PID and, for a session, its identity.
	postgresLinePattern = regexp.MustCompile(`^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}) \S+ \[(\d+)\] (.*)$`)
	// sourcePattern matches the client's address and port at the start of a session's identity. Version 0.3 put the address last.
	sourcePattern   = regexp.MustCompile(`^(?:([0-9a-f.:]+)\((\d+)\)|\[local\]) `)
	severityPattern = regexp.MustCompile(`^(?:(.*?) )??([A-Z]+\d?):  (.*)$`)
)

// continuationTags mark lines that belong to the preceding record.
var continuationTags = []string{"DETAIL", "HINT", "CONTEXT", "QUERY", "STATEMENT", "LOCATION", "BACKTRACE"}

// routinePrefixes match messages that a healthy server logs every few minutes.
var routinePrefixes = []string{"checkpoint starting", "checkpoint complete", "restartpoint starting",
	"restartpoint complete", "recovery restart point at"}

// postgresParser assembles records from the lines of PostgreSQL's log.
type postgresParser struct {
	pending   *Record // may still be continued
	pid       string
	lastField string // field that a line without a prefix continues; "" is the message
}

// feed parses a line and returns the record that it completes, if any.
func (p *postgresParser) feed(line []byte) (done []Record) {
	text := strings.TrimRight(strings.ToValidUTF8(string(line), "\uFFFD"), "\r")
	m := postgresLinePattern.FindStringSubmatch(text)
	if m == nil {
		if p.pending != nil {
			p.appendLine(p.lastField, strings.TrimPrefix(text, "\t"))
			return nil
		}
		// The file starts in the middle of a record, or has an unknown format.
		p.pending, p.lastField = &Record{Component: Postgres, Msg: text, Fields: map[string]any{fieldSeverity: "LOG"}}, ""
		return nil
	}
	at, err := time.Parse(timeLayout, m[1]) // pgha sets log_timezone to UTC
	if err != nil {
		at = time.Time{}
	}
	tag, session, msg := "LOG", "", m[3]
	source := sourcePattern.FindStringSubmatch(msg)
	if source != nil {
		msg = msg[len(source[0]):]
	}
	if parts := severityPattern.FindStringSubmatch(msg); parts != nil {
		session, tag, msg = parts[1], parts[2], parts[3]
	}
	if p.pending != nil && m[2] == p.pid && slices.Contains(continuationTags, tag) {
		p.lastField = strings.ToLower(tag)
		p.appendLine(p.lastField, msg)
		return nil
	}
	done = p.flush()
	p.pending = &Record{Time: at, Component: Postgres, Level: postgresLevel(tag, msg),
		Msg: msg, Fields: map[string]any{fieldSeverity: tag, "pid": m[2]}}
	if source != nil {
		session += " " + cmp.Or(source[1], localClient)
		p.pending.source = strings.Trim(source[1]+":"+source[2], ":")
	}
	if session != "" {
		p.pending.Fields[fieldSession] = session
	}
	p.pid, p.lastField = m[2], ""
	return done
}

// appendLine appends text to a field, or to the message if field is empty.
func (p *postgresParser) appendLine(field, text string) {
	if field == "" {
		p.pending.Msg += "\n" + text
		return
	}
	if old, ok := p.pending.Fields[field].(string); ok {
		text = old + "\n" + text
	}
	p.pending.Fields[field] = text
}

// flush returns and clears the pending record.
func (p *postgresParser) flush() []Record {
	if p.pending == nil {
		return nil
	}
	r := *p.pending
	p.pending = nil
	return []Record{r}
}

func postgresLevel(tag, msg string) slog.Level {
	switch {
	case strings.HasPrefix(tag, "DEBUG"), slices.ContainsFunc(routinePrefixes, func(p string) bool { return strings.HasPrefix(msg, p) }):
		return slog.LevelDebug
	case strings.HasSuffix(msg, "due to administrator command"): // happens at every promotion
		return slog.LevelInfo
	case tag == "WARNING":
		return slog.LevelWarn
	case tag == "ERROR", tag == "FATAL", tag == "PANIC":
		return slog.LevelError
	}
	return slog.LevelInfo
}

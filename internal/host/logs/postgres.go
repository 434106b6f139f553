package logs

import (
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Fields of PostgreSQL's records.
const (
	fieldSeverity = "severity" // PostgreSQL's own word for the level
	fieldSession  = "session"  // user@database/application address; none of the server's own processes
)

var (
	// serverLine is pgha's log_line_prefix: time, zone, process, and of a session
	// who it is.
	serverLine = regexp.MustCompile(`^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}) \S+ \[(\d+)\] (.*)$`)
	severity   = regexp.MustCompile(`^(?:(.*?) )??([A-Z]+\d?):  (.*)$`)
)

// more are lines that say more of the record before them.
var more = []string{"DETAIL", "HINT", "CONTEXT", "QUERY", "STATEMENT", "LOCATION", "BACKTRACE"}

// routine begins what the server says every few minutes while all is well.
var routine = []string{"checkpoint starting", "checkpoint complete", "restartpoint starting", "restartpoint complete", "recovery restart point at"}

// server puts the lines of PostgreSQL's log together.
type server struct {
	open *Record // may still be continued
	pid  string
	last string // field that a line without a prefix continues; "" is the message
}

// feed takes a line and returns the record that it ends, if any.
func (s *server) feed(line []byte) (done []Record) {
	text := strings.TrimRight(strings.ToValidUTF8(string(line), "\uFFFD"), "\r")
	m := serverLine.FindStringSubmatch(text)
	if m == nil {
		if s.open != nil {
			s.add(s.last, strings.TrimPrefix(text, "\t"))
			return nil
		}
		// The beginning of the file is the middle of a record, or no log of ours.
		s.open, s.last = &Record{Component: Postgres, Msg: text, Fields: map[string]any{fieldSeverity: "LOG"}}, ""
		return nil
	}
	at, err := time.Parse("2006-01-02 15:04:05.000", m[1]) // pgha sets log_timezone to UTC
	if err != nil {
		at = time.Time{}
	}
	word, session, msg := "LOG", "", m[3]
	if p := severity.FindStringSubmatch(m[3]); p != nil {
		session, word, msg = p[1], p[2], p[3]
	}
	if s.open != nil && m[2] == s.pid && slices.Contains(more, word) {
		s.last = strings.ToLower(word)
		s.add(s.last, msg)
		return nil
	}
	done = s.flush()
	s.open = &Record{Time: at, Component: Postgres, Level: serverLevel(word, msg), Msg: msg, Fields: map[string]any{fieldSeverity: word, "pid": m[2]}}
	if session != "" {
		s.open.Fields[fieldSession] = session
	}
	s.pid, s.last = m[2], ""
	return done
}

// add continues a field, or the message.
func (s *server) add(field, text string) {
	if field == "" {
		s.open.Msg += "\n" + text
		return
	}
	if old, ok := s.open.Fields[field].(string); ok {
		text = old + "\n" + text
	}
	s.open.Fields[field] = text
}

// flush returns the record that nothing continues.
func (s *server) flush() []Record {
	if s.open == nil {
		return nil
	}
	r := *s.open
	s.open = nil
	return []Record{r}
}

func serverLevel(word, msg string) slog.Level {
	switch {
	case strings.HasPrefix(word, "DEBUG"), slices.ContainsFunc(routine, func(p string) bool { return strings.HasPrefix(msg, p) }):
		return slog.LevelDebug
	case strings.HasSuffix(msg, "due to administrator command"): // as at each promotion
		return slog.LevelInfo
	case word == "WARNING":
		return slog.LevelWarn
	case word == "ERROR", word == "FATAL", word == "PANIC":
		return slog.LevelError
	}
	return slog.LevelInfo
}

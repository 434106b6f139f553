package logs

import (
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

var (
	// sessionPattern matches fieldSession. The user's name may be a mail address.
	sessionPattern   = regexp.MustCompile(`^([^/]*)@([^/]*)/(.*) \S+$`)
	statementPattern = regexp.MustCompile(`^(statement|execute [^:]*): `)
)

// textAudit reads the part of a text log that precedes its CSV file, which pgha 0.4.0 did not write. A name can imitate a line with any
// time, so the first record that the CSV file covers ends the reading.
type textAudit struct {
	parser       postgresParser
	dir, csvPath string
	csvStart     time.Time // zero while there is no such file
	covered      bool
}

func (f Files) textAuditReader() *logReader {
	a := &textAudit{dir: f.Postgres}
	return &logReader{list: f.postgresFiles, fork: f.textAuditReader, begin: a.begin, feed: a.feed,
		flush: func() []Record { return a.keep(a.parser.flush()) }}
}

func (a *textAudit) begin(name string) {
	a.csvPath = filepath.Join(a.dir, strings.TrimSuffix(name, textSuffix)+csvSuffix)
	a.csvStart, a.covered = firstRowTime(a.csvPath), false
}

func (a *textAudit) feed(line []byte) []Record {
	if a.covered {
		return nil
	}
	return a.keep(a.parser.feed(line))
}

func (a *textAudit) keep(records []Record) (out []Record) {
	for _, r := range records {
		if a.csvStart.IsZero() && time.Since(r.Time) < time.Minute { // the file may appear while the log is followed
			a.csvStart = firstRowTime(a.csvPath)
		}
		if !a.csvStart.IsZero() && !r.Time.Before(a.csvStart) {
			a.covered, a.parser = true, postgresParser{}
			return nil
		}
	}
	for _, r := range auditPostgres(records) {
		r.Fields["format"] = "text"
		if r.Fields[FieldEvent] == eventSQL {
			r.Msg = redactor{}.hide(r.Msg)
		}
		out = append(out, splitMessage(r)...)
	}
	return out
}

// firstRowTime returns the time from which a CSV file has all messages, or zero if there is no such file.
func firstRowTime(path string) time.Time {
	f, err := fsx.Open(path)
	if err != nil {
		return time.Time{}
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return time.Time{}
	}
	head, _ := io.ReadAll(io.LimitReader(f, 64<<10)) // the reader of the CSV file reports errors
	start := rowStartPattern.Find(head)
	if start == nil {
		return info.ModTime().Truncate(time.Millisecond)
	}
	at, _ := time.Parse(timeLayout, string(start[:len(timeLayout)])) // the pattern has checked its form
	return at
}

// auditPostgres keeps the logins, the refusals and the logged statements among PostgreSQL's records.
func auditPostgres(records []Record) (out []Record) {
	for _, r := range records {
		m := sessionPattern.FindStringSubmatch(fmt.Sprint(r.Fields[fieldSession]))
		if m == nil {
			m = make([]string, 4) // the names were chosen to confuse the pattern, but the source is known
		}
		a := Record{Time: r.Time, Component: Audit,
			Fields: map[string]any{FieldUser: m[1], FieldDatabase: m[2], fieldSource: r.source, "pid": r.Fields["pid"]}}
		statement := statementPattern.FindString(r.Msg)
		switch {
		case r.Fields[fieldSession] == nil, r.source == "" && (statement == "" || strings.HasPrefix(m[3], Pgha)): // pgha's own socket
			continue
		case r.Fields[fieldSeverity] == "FATAL" && (refusalPattern.MatchString(r.Msg) || m[3] == "[unknown]"),
			strings.Contains(r.Msg, "/[unknown] FATAL:  "): // a name imitates the severity
			a.Level, a.Msg, a.Fields[FieldEvent] = slog.LevelWarn, r.Msg, eventFailed
		case slices.Contains(ownUsers, m[1]):
			continue
		case strings.Contains(r.Msg, "connection authorized: "):
			a.Fields[FieldEvent] = eventLogin
		case statement != "":
			a.Msg, a.Fields[FieldEvent] = r.Msg[len(statement):], eventSQL
			a.Fields["application"] = m[3]
		default:
			continue
		}
		out = append(out, a)
	}
	return out
}

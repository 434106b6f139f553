package logs

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	// maxPartBytes keeps a record within the line limit of the API, even if JSON escapes every byte.
	maxPartBytes = 512 << 10
	// maxStartedBytes bounds the statements that are remembered in case they fail. The log does not record their success.
	maxStartedBytes = 16 << 20
	entryBytes      = 256
)

// refusalStatePattern matches the SQLSTATE of a refused login.
var refusalStatePattern = regexp.MustCompile(`^(28...|3D000|42501|53300|55000|57P03|08P01|0A000)$`)

// csvAudit finds the logins and statements in PostgreSQL's CSV log.
type csvAudit struct {
	parser         csvParser
	started, older map[string]startedStatement // the last one of each session, in two generations
	startedBytes   int
}

type startedStatement struct{ id, transaction, message string }

func (f Files) csvAuditReader() *logReader {
	a := &csvAudit{}
	return &logReader{list: f.csvFiles, fork: f.csvAuditReader, begin: func(string) { a.parser = csvParser{} },
		feed: a.feed, flush: noRecords}
}

func (a *csvAudit) feed(line []byte) []Record {
	row := a.parser.feed(string(line))
	if row == nil || row[columnSource] == "" {
		return nil
	}
	message, isRemote := row[columnMessage], row[columnSource] != localClient
	switch {
	case isRemote && isRefusal(row):
		r := newAuditRecord(row, eventFailed)
		r.Level, r.Msg = slog.LevelWarn, message
		return []Record{r}
	case slices.Contains(ownUsers, row[columnUser]):
	case row[columnSeverity] == "ERROR", row[columnSeverity] == "FATAL":
		return a.failStatement(row)
	case row[columnSeverity] != "LOG", row[columnContext] != "", row[columnQuery] != "": // any user can RAISE LOG, which has a context
	case strings.HasPrefix(message, "statement: "), strings.HasPrefix(message, "execute "):
		return a.startStatement(row)
	case isRemote && strings.HasPrefix(strings.TrimPrefix(message, "replication "), "connection authorized: "):
		return []Record{newAuditRecord(row, eventLogin)}
	}
	return nil
}

// isRefusal reports whether a row ends a connection before it has become a session.
func isRefusal(row []string) bool {
	switch activity := row[columnActivity]; {
	case row[columnSeverity] != "FATAL":
		return false
	case activity == "": // before the authentication, or with update_process_title off
		return row[columnQuery] == "" && refusalStatePattern.MatchString(row[columnState])
	default:
		return activity == "authentication" || strings.HasPrefix(activity, "startup")
	}
}

func newAuditRecord(row []string, event string) Record {
	at, _ := time.Parse(timeLayout, row[columnTime][:len(timeLayout)]) // the parser has checked its form; pgha sets log_timezone to UTC
	return Record{Time: at, Component: Audit, Fields: map[string]any{
		FieldEvent: event, FieldUser: row[columnUser], FieldDatabase: row[columnDatabase], "pid": row[columnPID],
		fieldSource: strings.TrimPrefix(row[columnSource], localClient),
	}}
}

func (a *csvAudit) startStatement(row []string) []Record {
	if a.started == nil || a.startedBytes > maxStartedBytes {
		a.older, a.started = a.started, map[string]startedStatement{}
		a.startedBytes = 0
	}
	session := row[columnSession]
	s := startedStatement{id: session + "." + row[columnLine], transaction: row[columnTransaction], message: row[columnMessage]}
	a.started[session] = s
	a.startedBytes += len(s.message) + entryBytes
	return splitMessage(s.record(row, eventSQL))
}

// failStatement repeats the session's last logged statement if the row reports its failure.
func (a *csvAudit) failStatement(row []string) []Record {
	session, query := row[columnSession], row[columnQuery]
	s := cmp.Or(a.started[session], a.older[session])
	delete(a.started, session)
	delete(a.older, session)
	isSame := s.message == "statement: "+query || strings.HasPrefix(s.message, "execute ") && strings.HasSuffix(s.message, ": "+query)
	// PostgreSQL logs a prepared statement after these steps, so their errors belong to a later attempt.
	if !isSame || query == "" || row[columnActivity] == "PARSE" || row[columnActivity] == "BIND" {
		return nil
	}
	r := s.record(row, eventFailedSQL)
	cause := row[columnState]
	if !strings.Contains(r.Msg, redacted) { // the error may quote the password
		cause += fmt.Sprintf(" %.1000s", row[columnMessage])
	}
	if s.transaction != row[columnTransaction] {
		cause += "; an earlier part may have committed"
	}
	r.Level, r.Fields[FieldError] = slog.LevelWarn, cause
	return splitMessage(r)
}

func (s startedStatement) record(row []string, event string) Record {
	r := newAuditRecord(row, event)
	r.Fields[fieldID], r.Fields["application"] = s.id, row[columnApplication]
	label, sql, _ := strings.Cut(s.message, ": ")
	if label != "statement" && strings.Contains(sql, ": ") { // the name of the prepared statement could end at either colon
		r.Msg = redactor{unsure: true}.hide(s.message)
	} else {
		r.Msg = redactor{}.hide(sql)
	}
	return r
}

// splitMessage returns r, or numbered parts of it if its message is very long.
func splitMessage(r Record) (parts []Record) {
	if len(r.Msg) <= maxPartBytes {
		return []Record{r}
	}
	for rest := r.Msg; rest != ""; {
		end := min(len(rest), maxPartBytes)
		for end < len(rest) && !utf8.RuneStart(rest[end]) {
			end--
		}
		r.Fields = maps.Clone(r.Fields)
		r.Fields[FieldPart] = len(parts) + 1
		r.Msg, rest = rest[:end], rest[end:]
		parts = append(parts, r)
	}
	return parts
}

// MergeFailures removes the record of a statement's start if records also has that of its failure.
func MergeFailures(records []Record) []Record {
	key := func(r Record) string { return fmt.Sprint(r.Node, " ", r.Fields[fieldID]) }
	failed := map[string]bool{}
	for _, r := range records {
		if r.Fields[FieldEvent] == eventFailedSQL {
			failed[key(r)] = true
		}
	}
	return slices.DeleteFunc(records, func(r Record) bool { return r.Fields[FieldEvent] == eventSQL && failed[key(r)] })
}

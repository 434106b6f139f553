package bundle

import (
	"regexp"
	"strings"

	"pgha/internal/host/logs"
)

// objectNamePattern matches a message up to its first quoted text, if that text names an object, as in: relation "orders".
var objectNamePattern = regexp.MustCompile(`^[^"]*\b(?:relation|table|column|constraint|index|view|sequence|schema|database|role|user|` +
	`host|function|trigger|extension|tablespace|slot|publication|subscription|parameter|file|directory) "[^"]*"`)

// redactQuotedValues keeps the leading object names of a message, and replaces any other quoted text with "?". PostgreSQL does not
// escape quotes inside a value, so the value is taken to extend to the last quote, or to the end if the quotes are unbalanced.
func redactQuotedValues(msg string) string {
	rest := msg
	for name := objectNamePattern.FindString(rest); name != ""; name = objectNamePattern.FindString(rest) {
		rest = rest[len(name):]
	}
	first := strings.IndexByte(rest, '"')
	if first < 0 {
		return msg
	}
	redacted := msg[:len(msg)-len(rest)+first] + `"?"`
	if strings.Count(rest, `"`)%2 != 0 {
		return redacted
	}
	return redacted + rest[strings.LastIndexByte(rest, '"')+1:]
}

// redactMessage removes the literals of a logged statement, or the quoted values of any other message.
func redactMessage(msg string) string {
	if m := statementPrefixPattern.FindStringIndex(msg); m != nil {
		head, sql := msg[:m[1]], msg[m[1]:]
		if before, _, found := strings.Cut(redactQuotedValues(head), `"?"`); found {
			return before + `"?"` // the rest is either part of the value or a statement
		}
		if !strings.HasPrefix(sql, `"`) { // no statement begins with a quote
			return head + logs.StripLiterals(sql)
		}
	}
	return redactQuotedValues(msg)
}

// statementPrefixPattern precedes a statement logged by log_statement or a similar setting.
var statementPrefixPattern = regexp.MustCompile(`\b(?:statement|(?:parse|bind|execute) [^:]*): `)

// redactClientData removes user data from a PostgreSQL log record of a client session.
func redactClientData(r logs.Record) logs.Record {
	if r.Fields["session"] == nil {
		return r
	}
	fields := map[string]any{}
	for k, v := range r.Fields {
		text, _ := v.(string)
		switch k {
		case "statement", "query":
			v = logs.StripLiterals(text)
		case "detail":
			if !strings.HasPrefix(text, "Process ") { // keep only lock waits
				continue
			}
			head, _, _ := strings.Cut(text, "\n") // the other lines hold statements
			v = head
		case "context":
			continue
		}
		fields[k] = v
	}
	return logs.Record{Time: r.Time, Level: r.Level, Component: r.Component, Node: r.Node, Msg: redactMessage(r.Msg), Fields: fields}
}

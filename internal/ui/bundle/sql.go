package bundle

import (
	"regexp"
	"strings"

	"pgha/internal/host/logs"
)

// sqlTokenPattern tokenizes SQL just enough to find literals. An unterminated token extends to the end of the text.
var sqlTokenPattern = regexp.MustCompile(`(?s)` +
	`(?P<comment>--[^\n]*|/\*.*?(?:\*/|\z))` +
	`|(?P<escaped>\b[eE]'(?:[^'\\]|\\.|'')*(?:'|\\?\z))` +
	`|(?P<text>'(?:[^']|'')*(?:'|\z))` +
	`|(?P<dollar>\$(?:[A-Za-z_]\w*)?\$.*)` +
	`|(?P<name>"(?:[^"]|"")*(?:"|\z)|[A-Za-z_][\w$]*|\$\d+)` +
	`|(?P<number>\d[\w.]*)`)

// redactLiterals replaces strings and numbers with ? and removes comments.
func redactLiterals(sql string) string {
	var b strings.Builder
	for sql != "" {
		m := sqlTokenPattern.FindStringSubmatchIndex(sql)
		if m == nil {
			b.WriteString(sql)
			break
		}
		b.WriteString(sql[:m[0]])
		found, end := sql[m[0]:m[1]], m[1]
		switch {
		case m[2] >= 0: // a comment
		case m[8] >= 0:
			// A dollar-quoted string ends with its opening tag.
			tag := found[:strings.Index(found[1:], "$")+2]
			end = len(sql)
			if i := strings.Index(found[len(tag):], tag); i >= 0 {
				end = m[0] + 2*len(tag) + i
			}
			b.WriteByte('?')
		case m[10] >= 0:
			b.WriteString(found)
		default:
			b.WriteByte('?')
		}
		sql = sql[end:]
	}
	return b.String()
}

// quotedValuePattern matches a value at the end of a message, as in: invalid input syntax for type integer: "x".
var quotedValuePattern = regexp.MustCompile(`(?s)(: )".*"`)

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
			v = redactLiterals(text)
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
	msg := quotedValuePattern.ReplaceAllString(r.Msg, `$1"?"`)
	if m := statementPrefixPattern.FindStringIndex(msg); m != nil {
		msg = msg[:m[1]] + redactLiterals(msg[m[1]:])
	}
	return logs.Record{Time: r.Time, Level: r.Level, Component: r.Component, Node: r.Node, Msg: msg, Fields: fields}
}

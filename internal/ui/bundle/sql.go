package bundle

import (
	"regexp"
	"strings"

	"pgha/internal/host/logs"
)

// tokens of a statement, as far as it takes to find its literals. What is cut off at
// its end goes on to the end of the text.
var tokens = regexp.MustCompile(`(?s)` +
	`(?P<comment>--[^\n]*|/\*.*?(?:\*/|\z))` +
	`|(?P<escaped>\b[eE]'(?:[^'\\]|\\.|'')*(?:'|\\?\z))` +
	`|(?P<text>'(?:[^']|'')*(?:'|\z))` +
	`|(?P<dollar>\$(?:[A-Za-z_]\w*)?\$.*)` +
	`|(?P<name>"(?:[^"]|"")*(?:"|\z)|[A-Za-z_][\w$]*|\$\d+)` +
	`|(?P<number>\d[\w.]*)`)

// withoutLiterals is a statement without what it says of the data: texts and numbers
// become ?, comments go.
func withoutLiterals(sql string) string {
	var b strings.Builder
	for sql != "" {
		m := tokens.FindStringSubmatchIndex(sql)
		if m == nil {
			b.WriteString(sql)
			break
		}
		b.WriteString(sql[:m[0]])
		found, end := sql[m[0]:m[1]], m[1]
		switch {
		case m[2] >= 0: // a comment
		case m[8] >= 0:
			// The end has to be the same mark as the beginning.
			mark := found[:strings.Index(found[1:], "$")+2]
			end = len(sql)
			if i := strings.Index(found[len(mark):], mark); i >= 0 {
				end = m[0] + 2*len(mark) + i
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

// quoted is a value at the end of a message, as in: invalid input syntax for type
// integer: "x".
var quoted = regexp.MustCompile(`(?s)(: )".*"`)

// logged comes before a statement that log_statement and its kin have written.
var logged = regexp.MustCompile(`\b(?:statement|(?:parse|bind|execute) [^:]*): `)

// withoutData is a record of PostgreSQL's log without what a client's session says of
// the data.
func withoutData(r logs.Record) logs.Record {
	if r.Fields["session"] == nil {
		return r
	}
	fields := map[string]any{}
	for k, v := range r.Fields {
		text, _ := v.(string)
		switch k {
		case "statement", "query":
			v = withoutLiterals(text)
		case "detail":
			if !strings.HasPrefix(text, "Process ") { // who waits for whom
				continue
			}
			head, _, _ := strings.Cut(text, "\n") // then come their statements
			v = head
		case "context":
			continue
		}
		fields[k] = v
	}
	msg := quoted.ReplaceAllString(r.Msg, `$1"?"`)
	if m := logged.FindStringIndex(msg); m != nil {
		msg = msg[:m[1]] + withoutLiterals(msg[m[1]:])
	}
	return logs.Record{Time: r.Time, Level: r.Level, Component: r.Component, Node: r.Node, Msg: msg, Fields: fields}
}

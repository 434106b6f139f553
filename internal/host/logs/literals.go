package logs

import (
	"regexp"
	"strings"
)

var (
	// numeralPattern matches a parameter such as $1, or a number in any base.
	numeralPattern   = regexp.MustCompile(`^(?:\$\d+|\.?\d(?:[eE][-+]\d|[\w.])*)`)
	valueListPattern = regexp.MustCompile(`\?(?:\s*,\s*\?)+`)
)

// StripLiterals replaces the strings, numbers and booleans in SQL with ?, and its comments with a space. sql may be truncated.
// Lists of values are shortened, so that their length does not distinguish queries.
func StripLiterals(sql string) string {
	var out strings.Builder
	for sql != "" {
		if numeral := numeralPattern.FindString(sql); numeral != "" {
			sql = sql[len(numeral):]
			if numeral[0] != '$' {
				numeral = "?"
			}
			out.WriteString(numeral)
			continue
		}
		t := nextToken(sql)
		sql = sql[len(t.opening)+len(t.body)+len(t.closing):]
		switch {
		case t.opening == "--", t.opening == "/*":
			out.WriteByte(' ')
		case t.hasUnsureEnd(): // the rest may be inside the literal
			out.WriteString("? ...")
			sql = ""
		case t.opening != "", strings.EqualFold(t.body, "true"), strings.EqualFold(t.body, "false"):
			out.WriteByte('?')
		default:
			out.WriteString(t.body)
		}
	}
	return valueListPattern.ReplaceAllLiteralString(out.String(), "?, ...")
}

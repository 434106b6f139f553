package logs

import (
	"regexp"
	"strings"
)

const (
	redacted   = "[redacted]"
	maxNesting = 4
	// conninfoValue is a value in a connection string of libpq.
	conninfoValue = `(?:'(?:[^'\\]|\\.)*'|(?:[^\s\\]|\\.)+)`
)

var (
	// tokenPattern captures the opening of a literal or a block comment, or else matches a line comment, a name or one character.
	tokenPattern = regexp.MustCompile(`^(?s:((?:[eEnN]|[uU]&)?'|\$(?:[A-Za-z_[:^ascii:]][\w[:^ascii:]]*)?\$|/\*)|` +
		`--[^\r\n]*|"[^"]*"|[A-Za-z_[:^ascii:]][\w$[:^ascii:]]*|.)`)
	secretHintPattern = regexp.MustCompile(`(?i)password|://`)
	conninfoPattern   = regexp.MustCompile(`^\s*(?:\w+\s*=\s*` + conninfoValue + `\s*)+$`)
	conninfoPassword  = regexp.MustCompile(`(?i)(password\s*=\s*)` + conninfoValue)
	urlPassword       = regexp.MustCompile(`(://[^\s:/@]*:)[^\s@/]+(@)|([?&]password=|PGPASSWORD=)[^\s&']+`)
	// separatorPattern matches what separates the words of a statement.
	separatorPattern = regexp.MustCompile(`[\s;"]|/\*|\*/`)
)

// redactor hides the passwords in SQL. It follows PostgreSQL's lexical rules, so that it never takes a statement for a password.
type redactor struct {
	// unsure means that the server may have seen other literals. Only text that cannot be a statement is hidden then.
	unsure bool
	depth  int // of literals within literals
}

// sqlToken has an opening if it is a literal or a comment.
type sqlToken struct{ opening, body, closing string }

func (r redactor) hide(sql string) string {
	if r.depth > maxNesting || !secretHintPattern.MatchString(sql) {
		return sql
	}
	var out strings.Builder
	afterKeyword := false
	for sql != "" {
		t := nextToken(sql)
		sql = sql[len(t.opening)+len(t.body)+len(t.closing):]
		switch {
		case t.opening == "--", t.opening == "/*":
			t.body = r.hideWithin(t)
		case t.opening != "":
			isUnsure := r.unsure || t.closing == ""
			r.unsure = r.unsure || t.hasUnsureEnd()
			if afterKeyword && t.body != "" && (!isUnsure || !separatorPattern.MatchString(t.body)) {
				t.body = redacted
			} else {
				t.body = r.hideWithin(t)
			}
		case strings.TrimSpace(t.body) != "" && t.body != "=":
			afterKeyword = strings.HasSuffix(strings.ToLower(strings.Trim(t.body, `"`)), "password")
		}
		out.WriteString(t.opening + t.body + t.closing)
	}
	return out.String()
}

// hideWithin returns the body of a literal or a comment, which may be a connection string or more SQL.
func (r redactor) hideWithin(t sqlToken) string {
	plain := t.body
	if t.closing == "'" {
		plain = strings.ReplaceAll(plain, "''", "'")
	}
	r.depth++
	var hidden string
	if conninfoPattern.MatchString(plain) {
		hidden = r.replace(conninfoPassword, plain, "${1}"+redacted)
	} else {
		hidden = r.hide(plain)
	}
	hidden = r.replace(urlPassword, hidden, "${1}${3}"+redacted+"${2}")
	switch {
	case hidden == plain:
		return t.body
	case t.closing == "'":
		return strings.ReplaceAll(hidden, "'", "''")
	}
	return hidden
}

func (r redactor) replace(pattern *regexp.Regexp, text, template string) string {
	return pattern.ReplaceAllStringFunc(text, func(match string) string {
		if r.unsure && separatorPattern.MatchString(match) {
			return match
		}
		return pattern.ReplaceAllString(match, template)
	})
}

// hasUnsureEnd reports whether the end of a literal depends on standard_conforming_strings, or on bytes that are not UTF-8.
func (t sqlToken) hasUnsureEnd() bool {
	return t.closing == "'" && !strings.EqualFold(t.opening, "e'") && strings.Contains(t.body+"'", `\'`) ||
		strings.Contains(t.opening, "\uFFFD")
}

func nextToken(sql string) sqlToken {
	m := tokenPattern.FindStringSubmatch(sql)
	opening, rest := m[1], sql[len(m[0]):]
	var end int
	var closing string
	switch {
	case strings.HasPrefix(m[0], "--"):
		return sqlToken{opening: "--", body: m[0][2:]}
	case opening == "":
		return sqlToken{body: m[0]}
	case opening == "/*":
		end, closing = commentEnd(rest), "*/"
	case opening[0] == '$':
		end, closing = strings.Index(rest, opening), opening
	default:
		end, closing = quoteEnd(rest, strings.EqualFold(opening, "e'")), "'"
	}
	if end < 0 {
		return sqlToken{opening: opening, body: rest}
	}
	return sqlToken{opening, rest[:end], closing}
}

// quoteEnd returns the index of the closing quote, or -1.
func quoteEnd(text string, hasEscapes bool) int {
	for i := 0; i < len(text); i++ {
		switch {
		case hasEscapes && text[i] == '\\', strings.HasPrefix(text[i:], "''"):
			i++
		case text[i] == '\'':
			return i
		}
	}
	return -1
}

// commentEnd returns the index of the end of a block comment, or -1. Comments nest.
func commentEnd(text string) int {
	for i, depth := 0, 0; i+1 < len(text); i++ {
		switch text[i : i+2] {
		case "/*":
			depth++
			i++
		case "*/":
			if depth == 0 {
				return i
			}
			depth--
			i++
		}
	}
	return -1
}

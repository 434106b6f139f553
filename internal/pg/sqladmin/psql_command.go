package sqladmin

import (
	"strings"
	"unicode"

	"pgha/internal/base/remedy"
)

// PsqlCommand returns a shell command that runs SQL in a database of the primary. sql is in UTF-8.
func PsqlCommand(database, sql string) string {
	connection := "dbname='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(database) + "'"
	switch {
	case strings.ContainsFunc(sql, func(r rune) bool { return r > unicode.MaxASCII }): // psql may assume the database's encoding
		database = connection + " client_encoding=UTF8"
	case strings.ContainsAny(database, "=:"): // psql would take the name for a connection string
		database = connection
	}
	return "pgha psql -d " + QuoteReadably(database) + " -c " + QuoteReadably(sql)
}

// QuoteReadably is like [remedy.Quote], but prefers double quotes around a text that contains single ones.
func QuoteReadably(text string) string {
	if !strings.Contains(text, "'") || strings.ContainsAny(text, "\"$`\\!") {
		return remedy.Quote(text)
	}
	return `"` + text + `"`
}

package workload

import (
	"fmt"
	"strings"
	"unicode"

	"pgha/internal/pg/sqladmin"
)

// psqlCommand returns a shell command that runs a statement on the primary.
func psqlCommand(database, sql string) string {
	if strings.ContainsAny(database, "=:") { // psql would take the name for a connection string
		database = "dbname='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(database) + "'"
	}
	return "pgha psql -d " + sqladmin.QuoteShell(database) + " -c " + quoteStatement(sql)
}

// quoteStatement quotes for the shell. It prefers double quotes, which keep SQL literals readable.
func quoteStatement(sql string) string {
	if strings.ContainsAny(sql, "\"$`\\!") {
		return sqladmin.QuoteShell(sql)
	}
	return `"` + sql + `"`
}

// quoteLiteral returns an SQL literal that can be printed on one line.
func quoteLiteral(text string) string {
	var quoted strings.Builder
	prefix := ""
	for _, r := range strings.ReplaceAll(text, "'", "''") {
		if r == '\\' || !unicode.IsPrint(r) {
			prefix = "E"
			fmt.Fprintf(&quoted, `\U%08X`, r)
		} else {
			quoted.WriteRune(r)
		}
	}
	return prefix + "'" + quoted.String() + "'"
}

func terminateRemedy(node string, pid int) string {
	return fmt.Sprintf("end the session, which loses its uncommitted changes: pgha top --node %s --terminate %d", node, pid)
}

func rollbackRemedy(database, name string) string {
	return "unless its transaction manager will commit it, roll it back: " + psqlCommand(database, "ROLLBACK PREPARED "+quoteLiteral(name))
}

// freezeCommand does not truncate tables, because that needs a transaction ID.
func freezeCommand(database string) string {
	return psqlCommand(database, "VACUUM (FREEZE, TRUNCATE false)")
}

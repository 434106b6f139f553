package workload

import (
	"fmt"
	"strings"
	"unicode"

	"pgha/internal/pg/activity"
	"pgha/internal/pg/sqladmin"
)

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

// sessionRemedy has a command that ends the session only if no more than its transaction is at stake.
func sessionRemedy(node string, s activity.Session) string {
	if loss := s.Loss(); loss != "" {
		return "end the session only if it will not finish, because that " + loss + "; to see it: pgha top --once --node " + node
	}
	return fmt.Sprintf("end the session, which loses its uncommitted changes: pgha top --node %s --terminate %d", node, s.PID)
}

func rollbackRemedy(database, name string) string {
	return "unless its transaction manager will commit it, roll it back, which loses its changes: " +
		sqladmin.PsqlCommand(database, "ROLLBACK PREPARED "+quoteLiteral(name))
}

// freezeCommand does not truncate tables, because that needs a transaction ID.
func freezeCommand(database string) string {
	return sqladmin.PsqlCommand(database, "VACUUM (FREEZE, TRUNCATE false)")
}

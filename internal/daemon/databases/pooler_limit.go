package databases

import (
	"fmt"

	"pgha/api"
	"pgha/internal/pg/pgbouncer"
	"pgha/internal/pg/sqladmin"
)

// spareLookupSessions allows for each data node's password lookup, and for pgha's short sessions.
const spareLookupSessions = 5

// findBlockedLogins reports a connection limit that leaves too little room for the pooler's role. The sessions of pgha and Patroni are
// exempt from the limit, but count towards it.
func findBlockedLogins(pooled bool, all []poolerDatabase) api.Conditions {
	for _, db := range all {
		if !pooled || db.Name != pgbouncer.AuthDatabase || db.Limit < 0 || db.Sessions+spareLookupSessions <= db.Limit {
			continue
		}
		message := fmt.Sprintf("pooled logins can fail, because the pooler needs the database %s, which has a connection limit of %d "+
			"and %d sessions, including pgha's own", db.Name, db.Limit, db.Sessions)
		remedy := sqladmin.PsqlCommand(db.Name, "ALTER DATABASE "+db.Name+" CONNECTION LIMIT -1")
		return api.Conditions{api.CodePoolerLogins.New(message, remedy)}
	}
	return nil
}

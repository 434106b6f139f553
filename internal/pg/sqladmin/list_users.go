package sqladmin

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// User is a login role, as listed by [Users].
type User struct {
	Name      string `json:"name"`
	Superuser bool   `json:"superuser,omitempty"`
	ReadOnly  bool   `json:"read_only,omitempty"`
	// Password is false if the user has no password.
	Password    bool     `json:"password"`
	Connections int      `json:"connections"` // currently open
	Databases   []string `json:"databases"`   // owned or granted CONNECT
	// Own is set for pgha's internal roles.
	Own bool `json:"own,omitempty"`
	// LDAP is set if the directory checks the user's password.
	LDAP     bool   `json:"ldap,omitempty"`
	ActsAs   string `json:"acts_as,omitempty"`
	Monitor  bool   `json:"monitor,omitempty"`
	CreateDB bool   `json:"createdb,omitempty"`
	// NoLogin is set for an owner whose login was dropped.
	NoLogin bool `json:"no_login,omitempty"`
}

// Users lists the login roles and the roles that they act as, sorted by name.
func Users(ctx context.Context, dial Dial) (out []User, err error) {
	err = dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		// Read the CONNECT grants once for all roles: there may be a thousand roles and as many databases.
		rows, _ := conn.Query(ctx, `
WITH `+actingLogins+`, let_in AS MATERIALIZED (SELECT role, array_agg(name ORDER BY name) AS names FROM (
  SELECT datdba AS role, datname::text AS name FROM pg_database WHERE NOT datistemplate
  UNION SELECT coalesce(m.member, x.grantee), d.datname::text FROM pg_database d, aclexplode(d.datacl) x
    LEFT JOIN pg_auth_members m ON m.roleid = x.grantee AND m.roleid = to_regrole('`+AccessRole+`')
    WHERE NOT d.datistemplate AND x.privilege_type = 'CONNECT') a GROUP BY role)
SELECT r.rolname, r.rolsuper, coalesce('default_transaction_read_only=on' = ANY (s.setconfig), false), r.rolpassword IS NOT NULL,
  (SELECT count(*)::int FROM pg_stat_activity a WHERE a.usesysid = r.oid AND a.backend_type = 'client backend' AND a.pid <> pg_backend_pid()),
  coalesce(l.names, '{}'), false, r.rolname IN (`+ldapUsersSQL+`),
  coalesce(target, ''), r.oid IN (SELECT member FROM pg_auth_members WHERE roleid = 'pg_monitor'::regrole),
  r.rolcreatedb AND NOT r.rolsuper, NOT `+canLogInSQL+`
FROM pg_authid r LEFT JOIN acting ON login = r.rolname LEFT JOIN let_in l ON l.role = coalesce(target_oid, r.oid)
LEFT JOIN pg_db_role_setting s ON s.setrole = r.oid AND s.setdatabase = 0
WHERE r.rolcanlogin OR r.rolname IN (SELECT target FROM acting) ORDER BY 1`)
		if out, err = pgx.CollectRows(rows, pgx.RowToStructByPos[User]); err != nil { // also the error of Query
			return fmt.Errorf("list users: %w", err)
		}
		return nil
	})
	for i := range out {
		out[i].Own = CheckRole(out[i].Name) != nil
	}
	return out, err
}

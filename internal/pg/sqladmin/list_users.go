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
	// LDAP is set if the LDAP directory checks the user's password.
	LDAP bool `json:"ldap,omitempty"`
	// ActsAs, Monitor and CreateDB are as in [NewUser].
	ActsAs   string `json:"acts_as,omitempty"`
	Monitor  bool   `json:"monitor,omitempty"`
	CreateDB bool   `json:"createdb,omitempty"`
	// NoLogin is set for a user whose own login was dropped, but as which other logins still act.
	NoLogin bool `json:"no_login,omitempty"`
}

// usersSQL selects the fields of [User], in their order. [Users] fills in Own.
//
// "access" pairs each database with its owner and with the roles that were granted CONNECT. A grant to [AccessRole] counts for the
// members of that role. "databases" groups the pairs once for all roles, because there may be a thousand roles and as many databases.
// A further login is shown with the databases of its target.
const usersSQL = withActing + `,
access AS (
	SELECT datdba AS role, datname::text AS name FROM pg_database WHERE NOT datistemplate
	UNION
	SELECT coalesce(m.member, acl.grantee), d.datname::text
	FROM pg_database d
	CROSS JOIN aclexplode(d.datacl) AS acl
	LEFT JOIN pg_auth_members m ON m.roleid = acl.grantee AND m.roleid = to_regrole('` + AccessRole + `')
	WHERE NOT d.datistemplate AND acl.privilege_type = 'CONNECT'
),
databases AS MATERIALIZED (
	SELECT role, array_agg(name ORDER BY name) AS names FROM access GROUP BY role
)
SELECT r.rolname AS name,
	r.rolsuper AS superuser,
	coalesce('default_transaction_read_only=on' = ANY (s.setconfig), false) AS read_only,
	r.rolpassword IS NOT NULL AS password,
	(SELECT count(*)::int FROM pg_stat_activity a
		WHERE a.usesysid = r.oid AND a.backend_type = 'client backend' AND a.pid <> pg_backend_pid()) AS connections,
	coalesce(databases.names, '{}') AS databases,
	false AS own,
	r.rolname IN (` + ldapUsersSQL + `) AS ldap,
	coalesce(acting.target, '') AS acts_as,
	r.oid IN (SELECT member FROM pg_auth_members WHERE roleid = 'pg_monitor'::regrole) AS monitor,
	r.rolcreatedb AND NOT r.rolsuper AS createdb,
	NOT ` + canLogInSQL + ` AS no_login
FROM pg_authid r
LEFT JOIN acting ON acting.login = r.rolname
LEFT JOIN databases ON databases.role = coalesce(acting.target_oid, r.oid)
LEFT JOIN pg_db_role_setting s ON s.setrole = r.oid AND s.setdatabase = 0
WHERE r.rolcanlogin OR r.rolname IN (SELECT target FROM acting)
ORDER BY r.rolname`

// Users lists the login roles and the roles that they act as, sorted by name.
func Users(ctx context.Context, dial Dial) (out []User, err error) {
	err = dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		rows, _ := conn.Query(ctx, usersSQL)
		if out, err = pgx.CollectRows(rows, pgx.RowToStructByPos[User]); err != nil { // also the error of Query
			return fmt.Errorf("list users: %w", err)
		}
		return nil
	})
	for i := range out {
		out[i].Own = CheckRole(out[i].Name) != nil // the names of pgha's roles are reserved
	}
	return out, err
}

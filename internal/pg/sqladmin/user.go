package sqladmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// NewUser describes a login role to create.
type NewUser struct {
	Name     string
	Verifier string // from [Verifier]
	// Database is the database to grant access to; optional.
	Database string
	// ReadOnly grants only read access to Database.
	ReadOnly bool
	// ActsAs makes this a further login of that user, in whose name its sessions work.
	ActsAs string
	// Monitor grants pg_monitor, and CONNECT on all databases.
	Monitor  bool
	CreateDB bool
}

// role is a row of pg_roles.
type role struct {
	oid              uint32
	login, superuser bool
	actsAs           string   // the user of which this is a further login
	logins           []string // its own further logins
}

// canLogInSQL is a condition on a row of pg_authid. It is false after [DropUser] has removed only the login.
const canLogInSQL = "(rolcanlogin AND (rolconnlimit <> 0 OR rolpassword IS NOT NULL))"

func lookupRole(ctx context.Context, conn *pgx.Conn, name string) (role, error) {
	var r role
	err := conn.QueryRow(ctx, "WITH "+actingLogins+` SELECT oid, `+canLogInSQL+`, rolsuper,
		coalesce((SELECT target FROM acting WHERE login = rolname), ''), ARRAY(SELECT login FROM acting WHERE target = rolname ORDER BY 1)
		FROM pg_authid WHERE rolname = $1`, name).Scan(&r.oid, &r.login, &r.superuser, &r.actsAs, &r.logins)
	if errors.Is(err, pgx.ErrNoRows) {
		return r, refuse("there is no user %q: see pgha user list, or create it with pgha user create %s", name, name)
	}
	if err != nil {
		return r, fmt.Errorf("look up user %s: %w", name, err)
	}
	return r, nil
}

// CreateUser creates a login role and its grants in a single transaction. It returns a [Refusal] if the name is taken or the
// database does not exist.
//
// The user may connect to its database, use its schemas, and read, write and create tables, as far as the database's owner may; a
// read-only user may only read. The grants cover existing and later schemas, and the tables of the owner and of every writer.
func CreateUser(ctx context.Context, dial Dial, u NewUser) error {
	if err := checkNewUser(ctx, dial, u); err != nil {
		return err
	}
	database := u.Database
	if database == "" {
		database = maintenanceDB
	}
	return dial.withConn(ctx, database, func(conn *pgx.Conn) error {
		return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error { return createUser(ctx, conn, u) })
	})
}

// CanCreateUser runs the checks of [CreateUser] without making changes.
func CanCreateUser(ctx context.Context, dial Dial, u NewUser) error {
	if err := checkNewUser(ctx, dial, u); err != nil {
		return err
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error { return checkRoleNameFree(ctx, conn, u.Name) })
}

// checkNewUser runs the checks that do not depend on existing roles.
func checkNewUser(ctx context.Context, dial Dial, u NewUser) error {
	if err := errors.Join(CheckNewRole(u.Name), checkVerifier(u.Verifier)); err != nil {
		return &Refusal{err.Error()}
	}
	if u.ReadOnly && u.Database == "" {
		return refuse("a read-only user needs a database: add --db NAME")
	}
	if u.ReadOnly && u.CreateDB {
		return refuse("a read-only user cannot create databases: omit --read-only or --createdb")
	}
	if u.ActsAs != "" {
		return checkActsAs(ctx, dial, u)
	}
	if u.Database != "" {
		return checkDatabaseUsable(ctx, dial, u.Database)
	}
	return nil
}

func checkRoleNameFree(ctx context.Context, conn *pgx.Conn, name string) error {
	_, err := lookupRole(ctx, conn, name)
	var missing *Refusal
	switch {
	case err == nil:
		return refuse("user %q already exists: to change the password, run pgha user passwd %s", name, name)
	case !errors.As(err, &missing):
		return err
	}
	return nil
}

func checkDatabaseUsable(ctx context.Context, dial Dial, name string) error {
	if err := checkDatabase(name); err != nil {
		return &Refusal{err.Error()}
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		var allowsConn, invalid bool
		const query = "SELECT datallowconn, " + pgsession.Invalid + " FROM pg_database WHERE datname = $1"
		err := conn.QueryRow(ctx, query, name).Scan(&allowsConn, &invalid)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return refuse("there is no database %q: see pgha db list, or create it with pgha db create %s", name, name)
		case err != nil:
			return fmt.Errorf("look up database %s: %w", name, err)
		case invalid:
			return refuseInvalid(name)
		case !allowsConn:
			return refuse("the database %q does not accept connections: if its creation was interrupted, run pgha db create %s again", name, name)
		}
		return nil
	})
}

// createUser runs in a transaction.
func createUser(ctx context.Context, conn *pgx.Conn, u NewUser) error {
	if err := checkRoleNameFree(ctx, conn, u.Name); err != nil {
		return err
	}
	name := quoteIdent(u.Name)
	sql := []string{fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD '%s'", name, u.Verifier)}
	if u.ReadOnly {
		sql = append(sql, "ALTER ROLE "+name+" SET default_transaction_read_only = on")
	}
	if u.CreateDB {
		sql = append(sql, "ALTER ROLE "+name+" CREATEDB")
	}
	if u.Monitor {
		sql = append(sql, "GRANT pg_monitor TO "+name, "COMMENT ON ROLE "+name+" IS "+monitorMark)
	}
	err := execAll(ctx, conn, sql...)
	if err == nil && u.Monitor {
		err = ExecListed(ctx, conn, admitMonitorsSQL+"rolname = $1", u.Name)
	}
	if err == nil && u.ActsAs != "" {
		err = actAs(ctx, conn, u)
	}
	if err == nil && u.Database != "" {
		err = grantDatabase(ctx, conn, u)
	}
	if err != nil {
		return fmt.Errorf("create user: %w", err)
	}
	return nil
}

// SetPassword changes a user's password. Open sessions stay connected.
func SetPassword(ctx context.Context, dial Dial, name, verifier string) error {
	if err := checkVerifier(verifier); err != nil {
		return &Refusal{err.Error()}
	}
	return withLoginRole(ctx, dial, name, func(conn *pgx.Conn) error {
		if err := checkNotLDAPUser(ctx, conn, name); err != nil {
			return err
		}
		if _, err := conn.Exec(ctx, fmt.Sprintf("ALTER ROLE %s PASSWORD '%s'", quoteIdent(name), verifier)); err != nil {
			return fmt.Errorf("set password of %s: %w", name, err)
		}
		return nil
	})
}

// CanLogIn returns a [Refusal] if the user does not exist or is a group role.
func CanLogIn(ctx context.Context, dial Dial, name string) error {
	return withLoginRole(ctx, dial, name, func(*pgx.Conn) error { return nil })
}

// withLoginRole calls do after checking that the role can log in.
func withLoginRole(ctx context.Context, dial Dial, name string, do func(*pgx.Conn) error) error {
	if err := CheckRole(name); err != nil {
		return &Refusal{err.Error()}
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		r, err := lookupRole(ctx, conn, name)
		if err != nil {
			return err
		}
		if !r.login && len(r.logins) > 0 {
			return refuse("%q has no login of its own: use %s", name, strings.Join(r.logins, " or "))
		}
		if !r.login {
			return refuse("%q is a group role and cannot log in", name)
		}
		return do(conn)
	})
}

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

// maxOwnedShown limits the objects that a refusal lists.
const maxOwnedShown = 5

// DropUser terminates a user's sessions and drops the user and its privileges. If the user owns objects, it returns a [Refusal]
// that lists them. A user that further logins act as only loses its own login.
func DropUser(ctx context.Context, dial Dial, name string) error {
	return withDroppableRole(ctx, dial, name, func(conn *pgx.Conn, r role) error {
		if len(r.logins) == 0 {
			return dropUser(ctx, conn, dial, name, r)
		}
		// NOLOGIN would also stop the user's background workers, such as the jobs of pg_cron. The limit applies only to clients.
		if _, err := conn.Exec(ctx, "ALTER ROLE "+quoteIdent(name)+" CONNECTION LIMIT 0 PASSWORD NULL"); err != nil {
			return fmt.Errorf("drop the login of %s: %w", name, err)
		}
		return terminateSessions(ctx, conn, "usesysid", r.oid)
	})
}

// CanDropUser runs the checks of [DropUser] without making changes. It returns the further logins that act as the user.
func CanDropUser(ctx context.Context, dial Dial, name string) (logins []string, err error) {
	err = withDroppableRole(ctx, dial, name, func(_ *pgx.Conn, r role) error {
		logins = r.logins
		return nil
	})
	return logins, err
}

// withDroppableRole calls do after checking that the role can be dropped.
func withDroppableRole(ctx context.Context, dial Dial, name string, do func(*pgx.Conn, role) error) error {
	if err := CheckRole(name); err != nil {
		return &Refusal{err.Error()}
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		r, err := lookupRole(ctx, conn, name)
		if err != nil {
			return err
		}
		if r.superuser {
			return refuse("%q is a superuser, not an application user: "+
				"first remove that attribute with pgha psql -c 'ALTER ROLE %s NOSUPERUSER'", name, quoteIdent(name))
		}
		if len(r.logins) == 0 {
			if err := checkOwnsNothing(ctx, conn, dial, name, r.oid); err != nil {
				return err
			}
		}
		return do(conn, r)
	})
}

// dropUser drops a role that owns no objects. It terminates the role's sessions and then rechecks ownership, because DROP OWNED
// would delete objects created in the meantime.
func dropUser(ctx context.Context, conn *pgx.Conn, dial Dial, name string, r role) error {
	if _, err := conn.Exec(ctx, "ALTER ROLE "+quoteIdent(name)+" NOLOGIN"); err != nil {
		return fmt.Errorf("drop user %s: %w", name, err)
	}
	err := func() error {
		if err := terminateSessions(ctx, conn, "usesysid", r.oid); err != nil {
			return err
		}
		if err := checkOwnsNothing(ctx, conn, dial, name, r.oid); err != nil {
			return err
		}
		databases, err := dependentDatabases(ctx, conn, r.oid)
		if err != nil {
			return err
		}
		for _, d := range append(databases, maintenanceDB) { // shared objects last
			err := dial.withConn(ctx, d, func(conn *pgx.Conn) error {
				sql, err := transferDefaultsSQL(ctx, conn, r.oid)
				if err == nil {
					_, err = conn.Exec(ctx, DefaultSearchPath+strings.Join(append(sql, "DROP OWNED BY "+quoteIdent(name)), "; "))
				}
				if err == nil && len(sql) > 0 { // the database has a new owner
					err = pgx.BeginFunc(ctx, conn, func(pgx.Tx) error {
						return cmp.Or(ExecListed(ctx, conn, shareWithOwnerSQL), ExecListed(ctx, conn, shareFutureSQL, name))
					})
				}
				return err
			})
			if err != nil {
				return fmt.Errorf("revoke the privileges of %s in database %s: %w", name, d, err)
			}
		}
		if _, err := conn.Exec(ctx, "DROP ROLE "+quoteIdent(name)); err != nil {
			return fmt.Errorf("drop user %s: %w", name, err)
		}
		return nil
	}()
	if err != nil && r.login {
		_, undoErr := conn.Exec(context.WithoutCancel(ctx), "ALTER ROLE "+quoteIdent(name)+" LOGIN")
		return errors.Join(err, undoErr)
	}
	return err
}

// transferDefaultsSQL returns statements that copy a former database owner's default privileges to the current owner, so users
// keep the access to future tables that [CreateUser] granted. A role with an explicit CONNECT grant is not a former owner and
// yields no statements.
func transferDefaultsSQL(ctx context.Context, conn *pgx.Conn, formerOwner uint32) ([]string, error) {
	return queryStrings(ctx, conn, `
WITH d AS (SELECT datdba, datacl FROM pg_database WHERE datname = current_database()),
  let_in AS (SELECT c.grantee FROM d, aclexplode(d.datacl) c WHERE c.privilege_type = 'CONNECT')
SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %I GRANT %s ON %s TO %I', pg_get_userbyid(d.datdba), x.privilege_type,
  CASE a.defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'n' THEN 'SCHEMAS' ELSE 'SEQUENCES' END, g.rolname)
FROM d, pg_default_acl a, aclexplode(a.defaclacl) x JOIN pg_roles g ON g.oid = x.grantee
WHERE a.defaclrole = $1 AND a.defaclnamespace = 0 AND a.defaclobjtype IN ('r', 'S', (SELECT 'n'::"char" FROM pg_roles WHERE oid = d.datdba AND NOT rolsuper))
  AND x.grantee IN (SELECT grantee FROM let_in) AND $1 NOT IN (SELECT grantee FROM let_in)`, formerOwner)
}

// terminateSessions terminates the sessions that have oid in a column of pg_stat_activity, and waits for them to exit.
// It spares the scheduler of pg_cron, which may not start again.
func terminateSessions(ctx context.Context, conn *pgx.Conn, column string, oid uint32) error {
	var remaining int
	err := conn.QueryRow(ctx, `SELECT count(*)::int FROM (SELECT pg_terminate_backend(pid, 10000) AS ended FROM pg_stat_activity
		WHERE `+column+` = $1 AND backend_type <> 'pg_cron launcher') s WHERE NOT ended`, oid).Scan(&remaining)
	if err != nil {
		return fmt.Errorf("terminate sessions: %w", err)
	}
	if remaining > 0 {
		return fmt.Errorf("terminate sessions: %d are still running", remaining)
	}
	return nil
}

// dependentDatabases lists the databases with objects that depend on a role.
func dependentDatabases(ctx context.Context, conn *pgx.Conn, oid uint32) ([]string, error) {
	names, err := queryStrings(ctx, conn, `
SELECT DISTINCT d.datname::text FROM pg_shdepend s JOIN pg_database d ON d.oid = s.dbid
WHERE s.refclassid = 'pg_authid'::regclass AND s.refobjid = $1 AND d.datname <> 'postgres' ORDER BY 1`, oid)
	if err != nil {
		return nil, fmt.Errorf("find objects that depend on the user: %w", err)
	}
	return names, nil
}

// checkOwnsNothing refuses a role that owns objects, and explains how to reassign them.
func checkOwnsNothing(ctx context.Context, conn *pgx.Conn, dial Dial, name string, oid uint32) error {
	databases, err := dependentDatabases(ctx, conn, oid)
	if err != nil {
		return err
	}
	var owned, commands []string
	for _, d := range append([]string{maintenanceDB}, databases...) {
		var objects []string
		err := dial.withConn(ctx, d, func(conn *pgx.Conn) (err error) {
			// Shared objects are listed from the first database only. Default privileges and user mappings are excluded although
			// the role owns them: REASSIGN OWNED leaves them, and DROP OWNED removes them.
			objects, err = queryStrings(ctx, conn, `
SELECT pg_describe_object(classid, objid, objsubid) FROM pg_shdepend
WHERE refclassid = 'pg_authid'::regclass AND refobjid = $1 AND deptype = 'o'
  AND classid NOT IN ('pg_default_acl'::regclass, 'pg_user_mapping'::regclass)
  AND (dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) OR dbid = 0 AND current_database() = 'postgres')
ORDER BY 1`, oid)
			return err
		})
		if pgsession.IsGone(err) {
			err = cmp.Or(checkDatabaseUsable(ctx, dial, d), err) // it names the remedy
		}
		if err != nil {
			return fmt.Errorf("find objects that the user owns in database %s: %w", d, err)
		}
		for _, o := range objects {
			owned = append(owned, fmt.Sprintf("%s (in %s)", o, d))
		}
		if len(objects) > 0 {
			commands = append(commands,
				fmt.Sprintf(`pgha psql -d %s -c 'REASSIGN OWNED BY %s TO OTHER_USER'`, QuoteShell(d), quoteIdent(name)))
		}
	}
	if len(owned) == 0 {
		return nil
	}
	text := strings.Join(owned[:min(len(owned), maxOwnedShown)], ", ")
	if more := len(owned) - maxOwnedShown; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return refuse("the user %q owns %s: first reassign these objects to another user (%s), or drop them",
		name, text, strings.Join(commands, "; "))
}

// QuoteShell quotes a name for a shell if necessary.
func QuoteShell(s string) string {
	if newNamePattern.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// actingLogins defines acting: each login whose sessions start in the role of another user, the target.
const actingLogins = `acting AS (SELECT l.rolname::text AS login, t.rolname::text AS target, t.oid AS target_oid
	FROM pg_db_role_setting CROSS JOIN unnest(setconfig) setting JOIN pg_roles l ON l.oid = setrole JOIN pg_roles t ON setting = 'role=' || t.rolname
	WHERE setdatabase = 0 AND l.rolcanlogin AND l.oid <> t.oid AND pg_has_role(l.oid, t.oid, 'MEMBER'))`

func checkActsAs(ctx context.Context, dial Dial, u NewUser) error {
	if u.Database != "" || u.Monitor || u.CreateDB {
		return refuse("a login with --acts-as has exactly the rights of that user: omit --db, --monitor and --createdb")
	}
	if CheckRole(u.ActsAs) != nil {
		return refuse("%q is not an application user: see pgha user list", u.ActsAs)
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		r, err := lookupRole(ctx, conn, u.ActsAs)
		switch {
		case r.superuser:
			return refuse("%q is a superuser, not an application user: see pgha user list", u.ActsAs)
		case r.actsAs != "":
			return refuse("%q is itself a login of %s: use --acts-as %s", u.ActsAs, r.actsAs, QuoteShell(r.actsAs))
		}
		return cmp.Or(err, checkNotLDAPUser(ctx, conn, u.ActsAs)) // a stored password would bypass the directory
	})
}

// copySettingsSQL gives the role $1 the settings of $2. Four parameters are lists of quoted names, which ALTER ROLE takes one by one.
const copySettingsSQL = `SELECT format('ALTER ROLE %I %s SET %I = %s', $1::text, 'IN DATABASE ' || quote_ident(datname), name, coalesce(
	(SELECT string_agg(quote_literal(coalesce(replace(item[1], '""', '"'), item[2])), ', ' ORDER BY n)
		FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^", ]+)', 'g') WITH ORDINALITY items(item, n)
		WHERE name IN ('search_path', 'temp_tablespaces', 'local_preload_libraries', 'session_preload_libraries')), quote_literal(value)))
FROM pg_db_role_setting JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase,
	unnest(setconfig) setting, split_part(setting, '=', 1) name, substr(setting, length(name) + 2) value WHERE rolname = $2`

// copyLimitSQL gives the role $1 the connection limit of $2. If the login of $2 was dropped, its newest further login has the limit.
const copyLimitSQL = "WITH " + actingLogins + ` SELECT format('ALTER ROLE %I CONNECTION LIMIT %s', $1::text, rolconnlimit)
FROM pg_roles LEFT JOIN acting ON login = rolname WHERE $2::text IN (rolname::text, target) AND rolconnlimit <> 0
ORDER BY target NULLS FIRST, oid DESC LIMIT 1`

// actAs makes the target the default role of u, to which RESET ROLE, DISCARD ALL and the pooler's reset return.
//
// PostgreSQL applies only the settings and the connection limit of the role that logs in, so u gets a copy of the target's.
func actAs(ctx context.Context, conn *pgx.Conn, u NewUser) error {
	for _, query := range []string{copyLimitSQL, copySettingsSQL} {
		if err := ExecListed(ctx, conn, query, u.Name, u.ActsAs); err != nil {
			return err
		}
	}
	name, target := quoteIdent(u.Name), quoteIdent(u.ActsAs)
	return execAll(ctx, conn, "GRANT "+target+" TO "+name, "ALTER ROLE "+name+" SET role = "+target)
}

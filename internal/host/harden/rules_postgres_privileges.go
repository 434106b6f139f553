package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
)

// pghaRoles are the roles that pgha manages and monitors itself.
const pghaRoles = "('postgres', 'replicator', 'rewinder')"

// closePublicSchemaSQL begins with a grant, because in data from PostgreSQL 14 the database's owner has only that of PUBLIC.
const closePublicSchemaSQL = "GRANT CREATE ON SCHEMA public TO pg_database_owner; REVOKE CREATE ON SCHEMA public FROM PUBLIC"

const noSuperusers = "none; an application that logs in as one first needs an ordinary owner: pgha help change-owner"

// postgresPrivilegeRules name what a correction takes away instead of its SQL, because only the operator knows who relies on it.
func postgresPrivilegeRules() []Rule {
	return []Rule{
		{
			ID: "pg-superusers", Title: "postgres is the only superuser", Profile: Server,
			Why: "a superuser has full access to the server's OS account", Refs: postgresRefs("4.2"),
			Risk: "nothing is changed",
			Items: postgresProbe("other superusers", noSuperusers, queryCheck(
				"SELECT rolname FROM pg_catalog.pg_roles WHERE rolsuper AND rolname <> 'postgres' ORDER BY 1")),
		},
		{
			ID: "pg-role-attributes", Title: "Only pgha's roles have BYPASSRLS, REPLICATION or CREATEROLE", Profile: Server,
			Why: "each attribute can give access to all data", Refs: postgresRefs("4.2", "4.5", "7.1"),
			Risk: "nothing is changed",
			Items: postgresProbe("roles with BYPASSRLS, REPLICATION or CREATEROLE",
				"none; without its attribute, a role sees fewer rows, cannot replicate or cannot manage users", queryCheck(
					`SELECT rolname || ' (' || concat_ws(' ', CASE WHEN rolbypassrls THEN 'BYPASSRLS' END, CASE WHEN rolreplication THEN 'REPLICATION' END,
				CASE WHEN rolcreaterole THEN 'CREATEROLE' END) || ')' FROM pg_catalog.pg_roles
				WHERE (rolbypassrls OR rolreplication OR rolcreaterole) AND NOT rolsuper AND rolname NOT IN `+pghaRoles+` ORDER BY 1`)),
		},
		{
			ID: "pg-public-schema", Title: "PUBLIC cannot create objects in the schema public", Profile: Server,
			Why: "any user could plant a function that others call", Refs: postgresRefs("4.8"),
			Risk: "nothing is changed; this is the default since PostgreSQL 15, but older databases keep their privileges. " +
				"To correct one, add each other role that creates objects there to this grant: " + closePublicSchemaSQL,
			Items: postgresProbe("schema public open to all",
				"no; migrations then fail unless their role has its own grant: pgha harden show pg-public-schema", allDatabasesCheck(
					`SELECT 'CREATE on public' FROM pg_catalog.pg_namespace n, LATERAL pg_catalog.aclexplode(coalesce(n.nspacl, pg_catalog.acldefault('n', n.nspowner))) a
				WHERE n.nspname = 'public' AND a.grantee = 0 AND a.privilege_type = 'CREATE'`)),
		},
		{
			ID: "pg-security-definer", Title: "Superusers' SECURITY DEFINER functions set search_path", Profile: Server,
			Why: "without a search_path, callers can run their own code as the superuser", Refs: postgresRefs("4.3"),
			Risk: "nothing is changed",
			Items: postgresProbe("functions with SECURITY DEFINER of a superuser, without search_path",
				"none; give each a search_path that ends with pg_temp, and has every schema that it uses, or it fails", allDatabasesCheck(
					`SELECT p.oid::regprocedure::text FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_roles r ON r.oid = p.proowner
				WHERE p.prosecdef AND r.rolsuper AND p.oid >= 16384
				AND NOT EXISTS (SELECT FROM pg_catalog.unnest(p.proconfig) c WHERE c LIKE 'search_path=%')
				AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d WHERE d.classid = 'pg_catalog.pg_proc'::regclass AND d.objid = p.oid AND d.deptype = 'e')
				ORDER BY 1`)),
		},
		{
			ID: "pg-untrusted-languages", Title: "No untrusted procedural language is installed", Profile: Server,
			Why: "functions in such a language can read files and run programs", Refs: postgresRefs("1.5", "6.2"),
			Risk: "nothing is changed",
			Items: postgresProbe("untrusted languages", "none; dropping one deletes its functions and their triggers", allDatabasesCheck(
				"SELECT lanname FROM pg_catalog.pg_language WHERE lanispl AND NOT lanpltrusted ORDER BY 1")),
		},
		{
			ID: "pg-file-access", Title: "Only superusers can access server files and programs", Profile: Server,
			Why: "this access is equivalent to the server's OS account", Refs: postgresRefs("4.7"),
			Risk: "nothing is changed",
			Items: postgresProbe("access to files and programs",
				"none; without the role or extension, COPY with the server's files and tables of file_fdw stop working", checkFileAccess),
		},
	}
}

func checkFileAccess(ctx context.Context, p Postgres) ([]string, error) {
	roles, err := flattenRows(p.Query(ctx, "", `SELECT m.rolname || ' is in ' || r.rolname FROM pg_catalog.pg_auth_members a
		JOIN pg_catalog.pg_roles r ON r.oid = a.roleid JOIN pg_catalog.pg_roles m ON m.oid = a.member
		WHERE r.rolname IN ('pg_read_server_files', 'pg_write_server_files', 'pg_execute_server_program') AND NOT m.rolsuper ORDER BY 1`))
	if err != nil {
		return nil, err
	}
	extensions, err := allDatabasesCheck("SELECT 'extension ' || extname FROM pg_catalog.pg_extension WHERE extname IN ('adminpack', 'file_fdw') ORDER BY 1")(ctx, p)
	return append(roles, extensions...), err
}

// hbaLine is a line of pg_hba.conf as PostgreSQL reads it.
type hbaLine struct {
	number, kind, databases, users, address, mask, method, err string
}

const hbaSQL = `SELECT line_number::text, coalesce(type, ''), coalesce(array_to_string(database, ','), ''), coalesce(array_to_string(user_name, ','), ''),
	coalesce(address, ''), coalesce(netmask, ''), coalesce(auth_method, ''), coalesce(error, '') FROM pg_catalog.pg_hba_file_rules AS r ORDER BY r.line_number`

func parseHBALines(rows [][]string) []hbaLine {
	var lines []hbaLine
	for _, r := range rows {
		lines = append(lines, hbaLine{r[0], r[1], r[2], r[3], r[4], r[5], r[6], r[7]})
	}
	return lines
}

// hbaCheck returns a check that evaluates pg_hba.conf on every node.
func hbaCheck(evaluate func([]hbaLine) []string) func(context.Context, Postgres) ([]string, error) {
	return func(ctx context.Context, p Postgres) ([]string, error) {
		nodes, err := p.QueryAllNodes(ctx, hbaSQL)
		if err != nil {
			return nil, err
		}
		var violations []string
		for node, rows := range nodes {
			for _, text := range evaluate(parseHBALines(rows)) {
				violations = append(violations, text+" on "+node)
			}
		}
		slices.Sort(violations)
		return violations, nil
	}
}

func (l hbaLine) String() string {
	return fmt.Sprintf("line %s (%s)",
		l.number, strings.Join(strings.Fields(strings.Join([]string{l.kind, l.databases, l.users, l.address, l.method}, " ")), " "))
}

func (l hbaLine) allowsRemote() bool {
	return strings.HasPrefix(l.kind, "host") && l.method != "reject"
}

func hbaWithoutTLS(lines []hbaLine) (violations []string) {
	for _, l := range lines {
		if l.err != "" || l.allowsRemote() && l.kind != "hostssl" {
			violations = append(violations, l.String())
		}
	}
	return violations
}

func hbaWeakMethods(lines []hbaLine) (violations []string) {
	for _, l := range lines {
		good := []string{"scram-sha-256", "cert", "ldap", "reject"}
		if l.kind == "local" {
			good = append(good, "peer")
		}
		if !slices.Contains(good, l.method) {
			violations = append(violations, l.String())
		}
	}
	return violations
}

func hbaMissingFinalReject(lines []hbaLine) []string {
	if len(lines) > 0 {
		last := lines[len(lines)-1]
		if last.kind == "host" && last.databases == "all" && last.users == "all" && last.address == "all" && last.method == "reject" {
			return nil
		}
		return []string{last.String()}
	}
	return []string{"no line"}
}

func hbaOpenToWorld(lines []hbaLine) (violations []string) {
	for _, l := range lines {
		world := l.address == "all" || l.address == "0.0.0.0" && l.mask == "0.0.0.0" || l.address == "::" && l.mask == "::"
		if l.allowsRemote() && l.method != "cert" && world {
			violations = append(violations, l.String())
		}
	}
	return violations
}

func checkRemoteSuperusers(ctx context.Context, p Postgres) ([]string, error) {
	superusers, err := flattenRows(p.Query(ctx, "", "SELECT rolname FROM pg_catalog.pg_authid WHERE rolsuper AND rolcanlogin AND rolpassword IS NOT NULL ORDER BY 1"))
	if err != nil {
		return nil, err
	}
	return hbaCheck(func(lines []hbaLine) (violations []string) {
		for _, role := range superusers {
			if line, ok := findPasswordLine(lines, role); ok {
				violations = append(violations, role+" by "+line.String())
			}
		}
		return violations
	})(ctx, p)
}

// findPasswordLine returns the line that lets role log in over the network with a password. The first match wins, so a line that
// matches all addresses ends the search. Group lines are assumed to include the role.
func findPasswordLine(lines []hbaLine, role string) (hbaLine, bool) {
	for _, l := range lines {
		users := strings.Split(l.users, ",")
		named := slices.Contains(users, "all") || slices.Contains(users, role)
		group := slices.ContainsFunc(users, func(u string) bool { return strings.HasPrefix(u, "+") })
		if !strings.HasPrefix(l.kind, "host") || !named && !group || l.databases == "replication" {
			continue
		}
		rejectsPassword := l.method == "reject" || l.method == "cert"
		if !rejectsPassword {
			return l, true
		}
		if named && l.databases == "all" && l.address == "all" && (l.kind == "host" || l.kind == "hostssl") {
			return hbaLine{}, false
		}
	}
	return hbaLine{}, false
}

// dataDirModeItems checks this node's data directory. PostgreSQL does not start if the directory is world-readable, but
// individual files still may be.
func dataDirModeItems(ctx context.Context, h *Host) ([]Item, error) {
	rows, err := h.Postgres.Query(ctx, "", "SELECT setting FROM pg_catalog.pg_settings WHERE name IN ('data_directory', 'hba_file', 'ident_file', 'config_file') ORDER BY name = 'data_directory' DESC, name")
	if err != nil {
		return nil, err
	}
	var perms []Perm
	for i, row := range rows {
		if i == 0 {
			perms = append(perms, Perm{Path: row[0], Max: 0o750})
			continue
		}
		perms = append(perms, Perm{Path: row[0], Max: 0o640})
	}
	return []Item{permProbe("PostgreSQL files accessible to other users", perms)}, nil
}

// passfileItems checks the password file locations of libpq and Patroni. pgha's own file is in a private directory.
func passfileItems(context.Context, *Host) ([]Item, error) {
	return []Item{Probe{Name: "files with passwords", Want: "files with passwords: none in /tmp, and none of the account postgres",
		Check: func(_ context.Context, h *Host) (string, bool, error) {
			var found []string
			accounts, err := h.Accounts()
			if err != nil {
				return "", false, err
			}
			paths := []string{"/tmp/pgpass", "/tmp/.pgpass", "/tmp/pgpass0", "/root/.pgpass"}
			for _, a := range accounts {
				if a.Name == "postgres" {
					paths = append(paths, filepath.Join(a.Home, ".pgpass"), filepath.Join(a.Home, ".pg_service.conf"))
				}
			}
			for _, path := range paths {
				data, err := fsx.ReadFile(h.Path(path)) // other users can create links here
				if errors.Is(err, fs.ErrNotExist) {
					continue
				}
				if err != nil {
					return "", false, fmt.Errorf("read %s: %w", path, err)
				}
				if !strings.HasSuffix(path, ".pg_service.conf") || strings.Contains(string(data), "password") {
					found = append(found, path)
				}
			}
			return formatFindings("files with passwords", found), len(found) == 0, nil
		}}}, nil
}

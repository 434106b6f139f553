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

// pghaRoles are pgha's own, which it watches itself.
const pghaRoles = "('postgres', 'replicator', 'rewinder')"

func postgresRightsRules() []Rule {
	return []Rule{
		{
			ID: "pg-superusers", Title: "postgres is the only superuser", Profile: Server,
			Why: "a superuser is the operating system's account, too", Refs: postgresRefs("4.2"),
			Risk: "nothing is changed",
			Want: finding("further superusers", "none: ALTER ROLE NAME NOSUPERUSER", query(
				"SELECT rolname FROM pg_catalog.pg_roles WHERE rolsuper AND rolname <> 'postgres' ORDER BY 1")),
		},
		{
			ID: "pg-role-attributes", Title: "No role passes by the rights on rows, replicates or makes roles, but pgha's", Profile: Server,
			Why: "each reads everything, or can come to", Refs: postgresRefs("4.2", "4.5", "7.1"),
			Risk: "nothing is changed",
			Want: finding("roles with BYPASSRLS, REPLICATION or CREATEROLE", "none: ALTER ROLE NAME NOBYPASSRLS NOREPLICATION NOCREATEROLE", query(
				`SELECT rolname || ' (' || concat_ws(' ', CASE WHEN rolbypassrls THEN 'BYPASSRLS' END, CASE WHEN rolreplication THEN 'REPLICATION' END,
				CASE WHEN rolcreaterole THEN 'CREATEROLE' END) || ')' FROM pg_catalog.pg_roles
				WHERE (rolbypassrls OR rolreplication OR rolcreaterole) AND NOT rolsuper AND rolname NOT IN `+pghaRoles+` ORDER BY 1`)),
		},
		{
			ID: "pg-public-schema", Title: "Not everybody may create in the schema public", Profile: Server,
			Why: "who may can put a function there that others call", Refs: postgresRefs("4.8"),
			Risk: "nothing is changed; PostgreSQL has it so from version 15 on, and a database that comes from before keeps what it had",
			Want: finding("schema public open to all", "no: REVOKE CREATE ON SCHEMA public FROM PUBLIC", everyDatabase(
				`SELECT 'CREATE on public' FROM pg_catalog.pg_namespace n, LATERAL pg_catalog.aclexplode(coalesce(n.nspacl, pg_catalog.acldefault('n', n.nspowner))) a
				WHERE n.nspname = 'public' AND a.grantee = 0 AND a.privilege_type = 'CREATE'`)),
		},
		{
			ID: "pg-security-definer", Title: "Functions that run as a superuser say where they look for names", Profile: Server,
			Why: "who calls one without a search_path can have it run code of their own as the superuser", Refs: postgresRefs("4.3"),
			Risk: "nothing is changed",
			Want: finding("functions with SECURITY DEFINER of a superuser, without search_path", "none: ALTER FUNCTION ... SET search_path = pg_catalog, pg_temp", everyDatabase(
				`SELECT p.oid::regprocedure::text FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_roles r ON r.oid = p.proowner
				WHERE p.prosecdef AND r.rolsuper AND p.oid >= 16384
				AND NOT EXISTS (SELECT FROM pg_catalog.unnest(p.proconfig) c WHERE c LIKE 'search_path=%')
				AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d WHERE d.classid = 'pg_catalog.pg_proc'::regclass AND d.objid = p.oid AND d.deptype = 'e')
				ORDER BY 1`)),
		},
		{
			ID: "pg-untrusted-languages", Title: "No language that can do what the server can", Profile: Server,
			Why: "a function in it reads files and runs programs", Refs: postgresRefs("1.5", "6.2"),
			Risk: "nothing is changed",
			Want: finding("untrusted languages", "none: DROP EXTENSION", everyDatabase(
				"SELECT lanname FROM pg_catalog.pg_language WHERE lanispl AND NOT lanpltrusted ORDER BY 1")),
		},
		{
			ID: "pg-file-access", Title: "Nobody but superusers reaches files and programs of the server", Profile: Server,
			Why: "who does is the server's account", Refs: postgresRefs("4.7"),
			Risk: "nothing is changed",
			Want: finding("access to files and programs", "none: REVOKE the role, DROP EXTENSION", fileAccess),
		},
	}
}

func fileAccess(ctx context.Context, p Postgres) ([]string, error) {
	roles, err := flat(p.Rows(ctx, "", `SELECT m.rolname || ' is in ' || r.rolname FROM pg_catalog.pg_auth_members a
		JOIN pg_catalog.pg_roles r ON r.oid = a.roleid JOIN pg_catalog.pg_roles m ON m.oid = a.member
		WHERE r.rolname IN ('pg_read_server_files', 'pg_write_server_files', 'pg_execute_server_program') AND NOT m.rolsuper ORDER BY 1`))
	if err != nil {
		return nil, err
	}
	extensions, err := everyDatabase("SELECT 'extension ' || extname FROM pg_catalog.pg_extension WHERE extname IN ('adminpack', 'file_fdw') ORDER BY 1")(ctx, p)
	return append(roles, extensions...), err
}

// hbaLine is a line of pg_hba.conf as PostgreSQL reads it.
type hbaLine struct {
	number, kind, databases, users, address, mask, method, err string
}

const hbaSQL = `SELECT line_number::text, coalesce(type, ''), coalesce(array_to_string(database, ','), ''), coalesce(array_to_string(user_name, ','), ''),
	coalesce(address, ''), coalesce(netmask, ''), coalesce(auth_method, ''), coalesce(error, '') FROM pg_catalog.pg_hba_file_rules AS r ORDER BY r.line_number`

func hbaLines(rows [][]string) []hbaLine {
	var lines []hbaLine
	for _, r := range rows {
		lines = append(lines, hbaLine{r[0], r[1], r[2], r[3], r[4], r[5], r[6], r[7]})
	}
	return lines
}

// hbaLook has a function judge the lines on every node.
func hbaLook(judge func([]hbaLine) []string) func(context.Context, Postgres) ([]string, error) {
	return func(ctx context.Context, p Postgres) ([]string, error) {
		nodes, err := p.Everywhere(ctx, hbaSQL)
		if err != nil {
			return nil, err
		}
		var wrong []string
		for node, rows := range nodes {
			for _, text := range judge(hbaLines(rows)) {
				wrong = append(wrong, text+" on "+node)
			}
		}
		slices.Sort(wrong)
		return wrong, nil
	}
}

func (l hbaLine) String() string {
	return fmt.Sprintf("line %s (%s)", l.number, strings.Join(strings.Fields(strings.Join([]string{l.kind, l.databases, l.users, l.address, l.method}, " ")), " "))
}

// remote says whether the line lets somebody in over the network.
func (l hbaLine) remote() bool { return strings.HasPrefix(l.kind, "host") && l.method != "reject" }

func hbaWithoutTLS(lines []hbaLine) (wrong []string) {
	for _, l := range lines {
		if l.err != "" || l.remote() && l.kind != "hostssl" {
			wrong = append(wrong, l.String())
		}
	}
	return wrong
}

func hbaWeak(lines []hbaLine) (wrong []string) {
	for _, l := range lines {
		good := []string{"scram-sha-256", "cert", "reject"}
		if l.kind == "local" {
			good = append(good, "peer")
		}
		if !slices.Contains(good, l.method) {
			wrong = append(wrong, l.String())
		}
	}
	return wrong
}

func hbaOpenEnd(lines []hbaLine) []string {
	if len(lines) > 0 {
		last := lines[len(lines)-1]
		if last.kind == "host" && last.databases == "all" && last.users == "all" && last.address == "all" && last.method == "reject" {
			return nil
		}
		return []string{last.String()}
	}
	return []string{"no line"}
}

func hbaWorld(lines []hbaLine) (wrong []string) {
	for _, l := range lines {
		world := l.address == "all" || l.address == "0.0.0.0" && l.mask == "0.0.0.0" || l.address == "::" && l.mask == "::"
		if l.remote() && l.method != "cert" && world {
			wrong = append(wrong, l.String())
		}
	}
	return wrong
}

func superusersRemote(ctx context.Context, p Postgres) ([]string, error) {
	superusers, err := flat(p.Rows(ctx, "", "SELECT rolname FROM pg_catalog.pg_authid WHERE rolsuper AND rolcanlogin AND rolpassword IS NOT NULL ORDER BY 1"))
	if err != nil {
		return nil, err
	}
	return hbaLook(func(lines []hbaLine) (wrong []string) {
		for _, role := range superusers {
			if line, in := passwordLine(lines, role); in {
				wrong = append(wrong, role+" by "+line.String())
			}
		}
		return wrong
	})(ctx, p)
}

// passwordLine returns the line by which a role could log in over the network with
// a password. The first line that fits decides, so one that fits from everywhere
// ends the search; a line for a group is taken to be the role's.
func passwordLine(lines []hbaLine, role string) (hbaLine, bool) {
	for _, l := range lines {
		users := strings.Split(l.users, ",")
		named := slices.Contains(users, "all") || slices.Contains(users, role)
		group := slices.ContainsFunc(users, func(u string) bool { return strings.HasPrefix(u, "+") })
		if !strings.HasPrefix(l.kind, "host") || !named && !group || l.databases == "replication" {
			continue
		}
		closed := l.method == "reject" || l.method == "cert"
		if !closed {
			return l, true
		}
		if named && l.databases == "all" && l.address == "all" && (l.kind == "host" || l.kind == "hostssl") {
			return hbaLine{}, false
		}
	}
	return hbaLine{}, false
}

// dataModes looks at this node's directory. PostgreSQL does not start when others
// can read it; its files may still be readable one by one.
func dataModes(ctx context.Context, h *Host) ([]Item, error) {
	rows, err := h.Postgres.Rows(ctx, "", "SELECT setting FROM pg_catalog.pg_settings WHERE name IN ('data_directory', 'hba_file', 'ident_file', 'config_file') ORDER BY name = 'data_directory' DESC, name")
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
	return []Item{modesLook("files of PostgreSQL that are open to others", perms)}, nil
}

// passfiles lie where libpq and Patroni look for them. pgha's own file is in a
// directory that nobody else can enter.
func passfiles(context.Context, *Host) ([]Item, error) {
	return []Item{Probe{Name: "files with passwords", Want: "files with passwords: none in /tmp, and none of the account postgres", Look: func(_ context.Context, h *Host) (string, bool, error) {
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
		return listed("files with passwords", found), len(found) == 0, nil
	}}}, nil
}

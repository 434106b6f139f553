package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
)

// hostChecker collects dependencies and checks them through the server, which sees the host as its sessions do.
type hostChecker struct {
	conn     *pgx.Conn
	recovery bool
	major    int
	libdir   string // $libdir
	sharedir string
	path     string            // dynamic_library_path
	versions map[string]string // default versions of the available extensions
	deps     map[string]*Dependency
	files    map[string]bool // cached existence checks
	paths    []string        // the files and directories on which the result depends
}

// localePaths change when a locale is generated or deleted.
var localePaths = []string{"/usr/lib/locale", "/usr/lib/locale/locale-archive"}

// check reports on the server and on all databases that were inspected so far.
func (h *hostChecker) check(ctx context.Context, in Inspection) (DependencyReport, error) {
	databases, err := h.checkServer(ctx)
	if err != nil {
		return DependencyReport{}, fmt.Errorf("query the dependencies of the databases: %w", err)
	}
	byOID := map[uint32]database{}
	for _, d := range databases {
		byOID[d.OID] = d
	}
	out := DependencyReport{Recovery: h.recovery}
	var open []*InspectedDatabase
	for _, inspected := range in.Databases {
		d, exists := byOID[inspected.OID]
		if !exists || h.lacksLocale(d) {
			continue
		}
		open = append(open, inspected)
		if inspected.Refusal != "" {
			h.record(Dependency{Kind: DependencyAccess, Name: inspected.Refusal, Missing: true}, d.Name)
		}
		scan, scanned := inspected.Findings[DependencyCheck].Value.(*databaseScan)
		if !scanned {
			continue
		}
		out.Unlogged.add(d.Name, scan.unlogged)
		if err := h.checkDatabase(ctx, d, scan); err != nil {
			return DependencyReport{}, fmt.Errorf("check the dependencies of database %s: %w", d.Name, err)
		}
	}
	out.Unscanned, out.Unresponsive = unscanned(open)
	for _, key := range slices.Sorted(maps.Keys(h.deps)) {
		n := h.deps[key]
		slices.Sort(n.Databases)
		n.Databases = slices.Compact(n.Databases)
		out.Dependencies = append(out.Dependencies, *n)
	}
	return out, nil
}

// checkServer checks the server-wide dependencies and returns the databases.
func (h *hostChecker) checkServer(ctx context.Context) ([]database, error) {
	err := h.conn.QueryRow(ctx, `SELECT pg_is_in_recovery(), current_setting('server_version_num')::int / 10000, current_setting('dynamic_library_path'),
		(SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'), (SELECT setting FROM pg_config WHERE name = 'SHAREDIR')`).Scan(&h.recovery, &h.major, &h.path, &h.libdir, &h.sharedir)
	if err != nil {
		return nil, err
	}
	versions := `'c', '', '', ''`
	if h.major >= 15 {
		versions = `datlocprovider::text, coalesce(to_jsonb(d)->>'daticulocale', to_jsonb(d)->>'datlocale', datcollate), coalesce(datcollversion, ''), coalesce(pg_database_collation_actual_version(oid), '')`
	}
	rows, _ := h.conn.Query(ctx,
		`SELECT oid, datname, datcollate, datctype, `+versions+`
		FROM pg_database d WHERE NOT `+pgsession.Invalid+` ORDER BY datname`)
	databases, err := pgx.CollectRows(rows, pgx.RowToStructByPos[database])
	if err != nil {
		return nil, err
	}
	for _, d := range databases {
		for _, name := range []string{d.Collate, d.Ctype} {
			if err := h.checkLocale(ctx, DependencyLocale, name, d.Name); err != nil {
				return nil, err
			}
		}
	}
	if err := h.checkSettings(ctx); err != nil {
		return nil, err
	}
	rows, _ = h.conn.Query(ctx, "SELECT spcname, pg_tablespace_location(oid), (pg_stat_file(pg_tablespace_location(oid), true)).size IS NULL FROM pg_tablespace WHERE pg_tablespace_location(oid) <> ''")
	var tablespace, dir string
	var missing bool
	if _, err = pgx.ForEachRow(rows, []any{&tablespace, &dir, &missing}, func() error {
		h.record(Dependency{Kind: DependencyTablespace, Name: dir, Missing: missing}, "")
		h.paths = append(h.paths, dir)
		return nil
	}); err != nil {
		return nil, err
	}
	h.versions = map[string]string{}
	rows, _ = h.conn.Query(ctx, "SELECT name, coalesce(default_version, '') FROM pg_available_extensions")
	var name, version string
	_, err = pgx.ForEachRow(rows, []any{&name, &version}, func() error { h.versions[name] = version; return nil })
	return databases, err
}

// checkSettings checks the preload libraries and locales named in settings.
func (h *hostChecker) checkSettings(ctx context.Context) error {
	type setting struct{ Database, Name, Value string }
	rows, _ := h.conn.Query(ctx, `
SELECT '', name, setting FROM pg_settings WHERE name = 'shared_preload_libraries'
UNION ALL -- this session has none
(SELECT DISTINCT ON (name) '', name, coalesce(setting, '') FROM pg_file_settings WHERE name IN ('session_preload_libraries', 'local_preload_libraries') ORDER BY name, seqno DESC)
UNION ALL
SELECT coalesce(datname, ''), split_part(c, '=', 1), substr(c, strpos(c, '=') + 1)
  FROM pg_db_role_setting s LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) c
 WHERE c ~ '^(session_preload_libraries|local_preload_libraries|lc_[a-z]+)='`)
	settings, err := pgx.CollectRows(rows, pgx.RowToStructByPos[setting])
	if err != nil {
		return err
	}
	for _, s := range settings {
		if strings.HasPrefix(s.Name, "lc_") {
			if err := h.checkLocale(ctx, DependencyCollation, s.Value, s.Database); err != nil {
				return err
			}
			continue
		}
		kind := DependencySessionPreload
		if s.Name == "shared_preload_libraries" {
			kind = DependencySharedPreload
		}
		for _, file := range parsePreloads(s.Name, s.Value) {
			if err := h.checkLibrary(ctx, kind, file, s.Database); err != nil {
				return err
			}
		}
	}
	return nil
}

// record adds a dependency of database, or of the server if database is "".
func (h *hostChecker) record(n Dependency, database string) {
	key := strings.Join([]string{string(n.Kind), n.Name, n.Want, n.Have, n.Collation}, "\x00")
	have := h.deps[key]
	if have == nil {
		have = &n
		h.deps[key] = have
	}
	have.Sorted = have.Sorted || n.Sorted
	if database != "" { // check removes duplicates
		have.Databases = append(have.Databases, database)
	}
}

// checkLocale tests for a locale by briefly assigning it to a parameter. A new session would get the same result.
func (h *hostChecker) checkLocale(ctx context.Context, kind DependencyKind, name, database string) error {
	if name == "" || name == "C" || name == "POSIX" {
		return nil
	}
	exists, known := h.files["locale "+name]
	if !known {
		_, err := h.conn.Exec(ctx, "SELECT set_config('lc_monetary', $1, true)", name)
		var pg *pgconn.PgError
		if err != nil && (!errors.As(err, &pg) || pg.Code != "22023") { // invalid_parameter_value
			return err
		}
		exists = err == nil
		h.files["locale "+name] = exists
	}
	if !exists {
		h.record(Dependency{Kind: kind, Name: name, Missing: true}, database)
	}
	return nil
}

// lacksLocale reports whether the host lacks d's locale, which makes connecting impossible.
func (h *hostChecker) lacksLocale(d database) bool {
	for _, name := range []string{d.Collate, d.Ctype} {
		if exists, known := h.files["locale "+name]; known && !exists {
			return true
		}
	}
	return false
}

// checkLibrary searches for a library as the server would.
func (h *hostChecker) checkLibrary(ctx context.Context, kind DependencyKind, file, database string) error {
	return h.checkFile(ctx, Dependency{Kind: kind, Name: file}, database, libraryPaths(file, h.libdir, h.path, h.major))
}

// checkFile records n, as missing unless one of paths exists.
func (h *hostChecker) checkFile(ctx context.Context, n Dependency, database string, paths []string) error {
	exists, known := h.files[n.Name]
	if !known {
		err := h.conn.QueryRow(ctx, "SELECT coalesce(bool_or((pg_stat_file(f, true)).size IS NOT NULL), false) FROM unnest($1::text[]) f", paths).Scan(&exists)
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "42501" { // permission denied: assume that it exists
			exists, err = true, nil
		} else {
			h.paths = append(h.paths, paths...)
		}
		if err != nil {
			return err
		}
		h.files[n.Name] = exists
	}
	n.Missing = !exists
	h.record(n, database)
	return nil
}

// checkDatabase checks and records the dependencies of a scanned database.
func (h *hostChecker) checkDatabase(ctx context.Context, d database, scan *databaseScan) error {
	for _, file := range scan.libraries {
		if err := h.checkLibrary(ctx, DependencyLibrary, file, d.Name); err != nil {
			return err
		}
	}
	for _, file := range scan.dictionaries {
		path := h.sharedir + "/tsearch_data/" + file
		if err := h.checkFile(ctx, Dependency{Kind: DependencyDictionary, Name: path}, d.Name, []string{path}); err != nil {
			return err
		}
	}
	for name, want := range scan.extensions {
		h.paths = append(h.paths, h.sharedir+"/extension/"+name+".control")
		have, exists := h.versions[name]
		if exists && isNewerVersion(want, have) {
			err := h.conn.QueryRow(ctx,
				"SELECT EXISTS (SELECT FROM pg_available_extension_versions WHERE name = $1 AND version = $2)", name, want).Scan(&exists)
			if err != nil {
				return err
			}
		}
		if !exists {
			h.record(Dependency{Kind: DependencyExtension, Name: name, Want: want, Have: have, Missing: true}, d.Name)
		}
	}
	defaultCollation := collation{Provider: d.Provider, Locale: d.Locale, Want: d.Want, Have: d.Have, Indexed: scan.indexed}
	for _, c := range append(scan.collations, defaultCollation) {
		if c.Provider == "c" && c.Name != "" { // the database's own locale is already checked
			if err := h.checkLocale(ctx, DependencyCollation, c.Locale, d.Name); err != nil {
				return err
			}
		}
		if c.Want != "" && c.Have != "" && c.Want != c.Have {
			h.record(Dependency{Kind: DependencyCollationVersion, Name: cmp.Or(c.Locale, c.Name), Collation: c.Name, Want: c.Want,
				Have: c.Have, ICU: c.Provider == "i", Sorted: c.Indexed, Missing: true}, d.Name)
		}
	}
	return nil
}

// isNewerVersion reports whether the dotted version a is newer than b. Non-numeric components are never newer.
func isNewerVersion(a, b string) bool {
	as, bs := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(as), len(bs)) {
		x, errX := strconv.Atoi(as[i])
		y, errY := strconv.Atoi(bs[i])
		if errX != nil || errY != nil || x != y {
			return errX == nil && errY == nil && x > y
		}
	}
	return len(as) > len(bs)
}

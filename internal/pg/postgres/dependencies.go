package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
)

const (
	// maxRescansPerPass limits the databases that a [DependencyScanner] rescans in one pass.
	maxRescansPerPass = 20
	// rescanDelayFactor limits the scans of one database to a twentieth of the time.
	rescanDelayFactor = 20
	// scanPassBudget is the time after which a pass starts no further scans.
	scanPassBudget = 2 * time.Second
	// maxScanFailures is the number of failed scans after which a new database counts as unresponsive. A freshly started server
	// on a busy host is briefly slow.
	maxScanFailures = 2
	// scanRetryDelay is the minimum delay after a failed scan.
	scanRetryDelay = 10 * time.Second
	// databaseScanTimeout bounds the scan of one database. DROP DATABASE waits only 5 s for other sessions to exit.
	databaseScanTimeout = 2 * time.Second
)

// DependencyKind classifies a [Dependency].
type DependencyKind string

// The host resources that databases can depend on.
const (
	DependencyLocale           DependencyKind = "locale"     // an operating system locale
	DependencyCollation        DependencyKind = "collation"  // a locale used by columns or settings
	DependencyLibrary          DependencyKind = "library"    // a library that implements functions
	DependencySessionPreload   DependencyKind = "preload"    // a library needed to start a session
	DependencySharedPreload    DependencyKind = "start"      // a library needed to start the server
	DependencyExtension        DependencyKind = "extension"  // the files of an extension's installed version
	DependencyDictionary       DependencyKind = "dictionary" // a text search dictionary file
	DependencyTablespace       DependencyKind = "directory"  // a tablespace directory
	DependencyCollationVersion DependencyKind = "order"      // the collation version that sorted the data
	DependencyAccess           DependencyKind = "access"     // the ability to connect to the database
)

// Dependency is a resource outside the data directory. Without it, databases are unavailable or behave differently than on the
// host where they were created.
type Dependency struct {
	Kind      DependencyKind `json:"kind"`
	Name      string         `json:"name"`
	Databases []string       `json:"databases,omitempty"` // the dependents; empty means the server itself
	Missing   bool           `json:"missing,omitempty"`
	// Want is the version that the data requires and Have the host's version, where applicable.
	Want string `json:"want,omitempty"`
	Have string `json:"have,omitempty"`
	// For DependencyCollationVersion: ICU is set if the provider is ICU rather than libc, and Sorted if indexes use the
	// collation. Collation is its SQL name, or "" for the database default.
	ICU       bool   `json:"icu,omitempty"`
	Sorted    bool   `json:"sorted,omitempty"`
	Collation string `json:"collation,omitempty"`
}

// DependencyReport lists the dependencies of a server's databases and whether the host satisfies them.
type DependencyReport struct {
	Dependencies []Dependency
	Recovery     bool     // the server is a replica
	Unscanned    int      // databases not scanned yet
	Unresponsive []string // databases whose scans have all failed, repeatedly
	Unlogged     UnloggedTables
}

// UnloggedTables summarises the tables that are not replicated. They are empty on a new primary.
type UnloggedTables struct {
	Count int      `json:"count"`
	Names []string `json:"names"` // the first few, as DATABASE.SCHEMA.TABLE
}

const maxUnloggedNames = 3

func (u *UnloggedTables) add(database string, more UnloggedTables) {
	u.Count += more.Count
	for _, name := range more.Names[:min(len(more.Names), maxUnloggedNames-len(u.Names))] {
		u.Names = append(u.Names, database+"."+name)
	}
}

// DependencyScanner checks whether the host satisfies the dependencies of its databases, on a primary or a replica. Each pass
// briefly scans a few databases without loading their libraries. It is not safe for concurrent use.
type DependencyScanner struct {
	target pgsession.Local
	cache  map[uint32]*databaseScan
}

// databaseScan is the result of the last scan of one database.
type databaseScan struct {
	at, due      time.Time
	libraries    []string
	extensions   map[string]string // versions by name
	dictionaries []string          // names of files
	collations   []collation
	indexed      bool           // indexes use the default collation
	unlogged     UnloggedTables // without the database's name
	connectError string
	failures     int // transient failures before the first successful scan
}

type collation struct {
	Name, Provider, Locale, Want, Have string
	Indexed                            bool
}

type database struct {
	OID                          uint32
	Name                         string
	AllowConn                    bool
	Collate, Ctype               string
	Provider, Locale, Want, Have string
}

// NewDependencyScanner returns a DependencyScanner. It does not connect yet.
func NewDependencyScanner(cfg ReaderConfig) *DependencyScanner {
	target := pgsession.Local{SocketDir: cfg.SocketDir, Port: cfg.Port, User: cfg.User, Timeout: databaseScanTimeout}
	return &DependencyScanner{target: target, cache: map[uint32]*databaseScan{}}
}

// Scan runs one pass and reports on all databases scanned so far.
func (s *DependencyScanner) Scan(ctx context.Context) (DependencyReport, error) {
	ctx, cancel := context.WithTimeout(ctx, maxRescansPerPass*databaseScanTimeout)
	defer cancel()
	conn, err := s.target.Open(ctx, "postgres", map[string]string{})
	if err != nil {
		return DependencyReport{}, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	h := &hostChecker{conn: conn, deps: map[string]*Dependency{}, files: map[string]bool{}}
	databases, err := h.checkServer(ctx)
	if err != nil {
		return DependencyReport{}, fmt.Errorf("query the dependencies of the databases: %w", err)
	}
	s.scanDue(ctx, databases, h)
	out := DependencyReport{Recovery: h.recovery}
	out.Unscanned, out.Unresponsive = s.unscanned(databases, h)
	for _, d := range databases {
		scan := s.cache[d.OID]
		if scan == nil || scan.failures > 0 {
			continue
		}
		out.Unlogged.add(d.Name, scan.unlogged)
		if err := h.checkDatabase(ctx, d, scan); err != nil {
			return DependencyReport{}, fmt.Errorf("check the dependencies of database %s: %w", d.Name, err)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(h.deps)) {
		n := h.deps[key]
		slices.Sort(n.Databases)
		n.Databases = slices.Compact(n.Databases)
		out.Dependencies = append(out.Dependencies, *n)
	}
	return out, nil
}

// dueDatabases returns the databases to scan in this pass: all new databases, then some of the least recently scanned.
func (s *DependencyScanner) dueDatabases(databases []database, h *hostChecker) []database {
	exists := map[uint32]bool{}
	var due []database
	for _, d := range databases {
		exists[d.OID] = true
		if scan := s.cache[d.OID]; d.AllowConn && !h.lacksLocale(d) && (scan == nil || time.Now().After(scan.due)) {
			due = append(due, d)
		}
	}
	maps.DeleteFunc(s.cache, func(oid uint32, _ *databaseScan) bool { return !exists[oid] })
	last := func(d database) time.Time {
		if scan := s.cache[d.OID]; scan != nil {
			return scan.at
		}
		return time.Time{}
	}
	slices.SortStableFunc(due, func(a, b database) int { return last(a).Compare(last(b)) })
	numNew := slices.IndexFunc(due, func(d database) bool { return s.cache[d.OID] != nil })
	if numNew < 0 {
		return due
	}
	return due[:max(numNew, min(len(due), maxRescansPerPass))]
}

// unscanned returns the databases with unknown dependencies. An unresponsive database may never answer in time, so callers should
// not wait for it.
func (s *DependencyScanner) unscanned(databases []database, h *hostChecker) (pending int, unresponsive []string) {
	for _, d := range databases {
		scan := s.cache[d.OID]
		switch {
		case !d.AllowConn || h.lacksLocale(d):
		case scan != nil && scan.failures >= maxScanFailures:
			unresponsive = append(unresponsive, d.Name)
		case scan == nil || scan.failures > 0:
			pending++
		}
	}
	return pending, unresponsive
}

// scanDue scans the databases that are due and caches the results.
func (s *DependencyScanner) scanDue(ctx context.Context, databases []database, h *hostChecker) {
	options := map[string]string{}
	if h.major >= 17 {
		options["event_triggers"] = "off" // skip login triggers
	}
	begin := time.Now()
	for _, d := range s.dueDatabases(databases, h) {
		start := time.Now()
		if start.Sub(begin) > scanPassBudget {
			return
		}
		scan, err := s.scanDatabase(ctx, d.Name, options)
		if ctx.Err() != nil {
			return
		}
		var connectErr *pgconn.ConnectError
		var pg *pgconn.PgError
		switch {
		case err == nil:
		case errors.As(err, &connectErr) && errors.As(err, &pg) && isPersistentError(pg.Code):
			scan = &databaseScan{connectError: pg.Message}
		case s.cache[d.OID] == nil:
			scan = &databaseScan{failures: 1}
		default:
			scan = s.cache[d.OID] // keep the last result; busy or being dropped
			if scan.failures > 0 {
				scan.failures++
			}
		}
		scan.at = time.Now()
		scan.due = scan.at.Add(rescanDelayFactor * scan.at.Sub(start))
		if scan.failures > 0 { // a starting server fails immediately
			scan.due = scan.due.Add(scanRetryDelay)
		}
		s.cache[d.OID] = scan
	}
}

// isPersistentError reports whether an SQLSTATE indicates a problem with the database itself. Transient errors are a full,
// starting or stopping server, a recovery conflict and a timeout.
func isPersistentError(code string) bool {
	return !slices.ContainsFunc([]string{"08", "3D", "40", "53", "55", "57"},
		func(class string) bool { return strings.HasPrefix(code, class) })
}

// scanDatabase reads the dependencies of one database.
func (s *DependencyScanner) scanDatabase(ctx context.Context, name string, options map[string]string) (*databaseScan, error) {
	ctx, cancel := context.WithTimeout(ctx, databaseScanTimeout)
	defer cancel()
	conn, err := s.target.Open(ctx, name, options)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	scan := &databaseScan{extensions: map[string]string{}}
	rows, _ := conn.Query(ctx, "SELECT DISTINCT probin FROM pg_proc WHERE probin IS NOT NULL")
	scan.libraries, err = pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, err
	}
	rows, _ = conn.Query(ctx, "SELECT extname, extversion FROM pg_extension")
	var extension, version string
	if _, err = pgx.ForEachRow(rows, []any{&extension, &version},
		func() error { scan.extensions[extension] = version; return nil }); err != nil {
		return nil, err
	}
	rows, _ = conn.Query(ctx, "SELECT DISTINCT dictinitoption, dicttemplate = 3742 FROM pg_ts_dict WHERE dictinitoption IS NOT NULL")
	var files string
	var thesaurus bool
	if _, err = pgx.ForEachRow(rows, []any{&files, &thesaurus}, func() error {
		scan.dictionaries = append(scan.dictionaries, dictionaryFiles(files, thesaurus)...)
		return nil
	}); err != nil {
		return nil, err
	}
	rows, _ = conn.Query(ctx, "SELECT count(*) OVER (), oid::regclass::text FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY relname LIMIT $1", maxUnloggedNames)
	var table string
	if _, err = pgx.ForEachRow(rows, []any{&scan.unlogged.Count, &table},
		func() error { scan.unlogged.Names = append(scan.unlogged.Names, table); return nil }); err != nil {
		return nil, err
	}
	// OIDs 100, 950 and 951 are the default, C and POSIX collations.
	rows, _ = conn.Query(ctx, `
WITH sorted AS (SELECT DISTINCT unnest(indcollation) AS oid FROM pg_index),
used AS (SELECT DISTINCT attcollation AS oid FROM pg_attribute UNION SELECT oid FROM sorted)
SELECT oid::regcollation::text, collprovider::text, coalesce(collcollate, ''), coalesce(collversion, ''), coalesce(pg_collation_actual_version(oid), ''), oid IN (SELECT oid FROM sorted)
  FROM pg_collation JOIN used USING (oid) WHERE oid NOT IN (100, 950, 951) AND collprovider IN ('c', 'i') ORDER BY 1`)
	scan.collations, err = pgx.CollectRows(rows, pgx.RowToStructByPos[collation])
	if err != nil {
		return nil, err
	}
	err = conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_index WHERE 100 = ANY (indcollation))").Scan(&scan.indexed)
	return scan, err
}

var (
	// dictionaryOption matches an option that names a file. PostgreSQL allows no other characters in the name.
	dictionaryOption = regexp.MustCompile(`\b(dictfile|afffile|stopwords|synonyms|rules) = '?([a-z0-9_]+)`)
	dictionarySuffix = map[string]string{"dictfile": ".dict", "afffile": ".affix",
		"stopwords": ".stop", "synonyms": ".syn", "rules": ".rules"}
)

// dictionaryFiles returns the files that a text search dictionary with these options reads.
func dictionaryFiles(options string, thesaurus bool) (out []string) {
	for _, m := range dictionaryOption.FindAllStringSubmatch(options, -1) {
		suffix := dictionarySuffix[m[1]]
		if thesaurus && m[1] == "dictfile" {
			suffix = ".ths"
		}
		out = append(out, m[2]+suffix)
	}
	return out
}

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
		`SELECT oid, datname, datallowconn, datcollate, datctype, `+versions+`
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
	if database != "" { // Scan removes duplicates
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

// pluginsPrefix is the path prefix of the libraries that any user may load.
const pluginsPrefix = "$libdir/plugins/"

// parsePreloads returns the libraries listed in a preload parameter.
func parsePreloads(parameter, value string) (files []string) {
	for file := range strings.SplitSeq(value, ",") {
		file = strings.Trim(strings.TrimSpace(file), `"`)
		if file == "" {
			continue
		}
		if parameter == "local_preload_libraries" && !strings.Contains(file, "/") {
			file = pluginsPrefix + file
		}
		files = append(files, file)
	}
	return files
}

// CheckPreload returns the error that each new session would get for a missing or forbidden library in a preload parameter. It
// searches like a server with this $libdir and dynamic_library_path, but loads nothing.
func CheckPreload(parameter, value, libdir, path string, major int) error {
	for _, file := range parsePreloads(parameter, value) {
		name, local := strings.CutPrefix(file, pluginsPrefix)
		if parameter == "local_preload_libraries" && (!local || strings.Contains(name, "/")) {
			return fmt.Errorf("access to library %q is not allowed", file)
		}
		if !slices.ContainsFunc(libraryPaths(file, libdir, path, major), func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && !info.IsDir()
		}) {
			return fmt.Errorf("could not access file %q: No such file or directory", file)
		}
	}
	return nil
}

// libraryPaths returns the paths at which PostgreSQL searches for a library.
func libraryPaths(file, libdir, path string, major int) (out []string) {
	if rest, ok := strings.CutPrefix(file, "$libdir/"); ok && major >= 18 && !strings.Contains(rest, "/") {
		file = rest
	}
	found := []string{strings.Replace(file, "$libdir", libdir, 1)}
	if !strings.Contains(file, "/") {
		found = nil
		for _, dir := range strings.Split(path, ":") {
			if dir != "" {
				found = append(found, strings.Replace(dir, "$libdir", libdir, 1)+"/"+file)
			}
		}
	}
	for _, f := range found {
		out = append(out, f, f+".so")
	}
	return out
}

// checkDatabase checks and records the dependencies of a scanned database.
func (h *hostChecker) checkDatabase(ctx context.Context, d database, scan *databaseScan) error {
	if scan.connectError != "" {
		h.record(Dependency{Kind: DependencyAccess, Name: scan.connectError, Missing: true}, d.Name)
	}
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

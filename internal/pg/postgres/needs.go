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
	// needsAtOnce is at how many databases a [Surveyor] looks again in one round.
	needsAtOnce = 20
	// needsShare bounds the part of the time that looks at one database take: a twentieth.
	needsShare = 20
	// needsRound is for how long a round begins to look at further databases.
	needsRound = 2 * time.Second
	// needsTries is how often a look at a new database may fail before it counts as silent:
	// a server that has just started on a busy host is slow for a moment.
	needsTries = 2
	// needsAgain is the least pause after one that has failed.
	needsAgain = 10 * time.Second
	// needsTimeout bounds the look at one database. DROP DATABASE waits for 5 s until
	// nobody is in it.
	needsTimeout = 2 * time.Second
)

// NeedKind says what a [Need] is.
type NeedKind string

// What databases need of a host beside their data.
const (
	NeedLocale     NeedKind = "locale"     // of the operating system
	NeedCollation  NeedKind = "collation"  // a locale that columns or settings name
	NeedLibrary    NeedKind = "library"    // that functions are in
	NeedPreload    NeedKind = "preload"    // a library without which no session begins
	NeedStart      NeedKind = "start"      // a library without which the server does not start
	NeedExtension  NeedKind = "extension"  // the files of an extension, in the version that is installed
	NeedDictionary NeedKind = "dictionary" // a file by which text is searched
	NeedDirectory  NeedKind = "directory"  // of a table space
	NeedOrder      NeedKind = "order"      // the rules by which text was sorted
	NeedAccess     NeedKind = "access"     // that the database can be opened
)

// Need is something outside of the data directory without which databases are not
// served, or not as on the host that they were made on.
type Need struct {
	Kind      NeedKind `json:"kind"`
	Name      string   `json:"name"`
	Databases []string `json:"databases,omitempty"` // that need it; none: the server itself
	Missing   bool     `json:"missing,omitempty"`
	// Want is the version that the data is of, and Have the host's, where that counts.
	Want string `json:"want,omitempty"`
	Have string `json:"have,omitempty"`
	// Of an order: whether it is of ICU and not of the C library, whether there are
	// indexes in it, and the collation as SQL writes it; "" is the database's own.
	ICU       bool   `json:"icu,omitempty"`
	Sorted    bool   `json:"sorted,omitempty"`
	Collation string `json:"collation,omitempty"`
}

// Survey is what the databases of a server need, and whether its host has it.
type Survey struct {
	Needs    []Need
	Recovery bool     // it is a replica
	Unseen   int      // databases of which nothing is known yet
	Silent   []string // those at which each look has failed, several times
	Unlogged Unlogged
}

// Unlogged are tables whose rows are on one server alone: PostgreSQL empties them on the
// one that takes over.
type Unlogged struct {
	Count int      `json:"count"`
	Names []string `json:"names"` // of the first ones, as DATABASE.SCHEMA.TABLE
}

// unloggedNamed is how many of them have their names told.
const unloggedNamed = 3

func (u *Unlogged) add(database string, more Unlogged) {
	u.Count += more.Count
	for _, name := range more.Names[:min(len(more.Names), unloggedNamed-len(u.Names))] {
		u.Names = append(u.Names, database+"."+name)
	}
}

// Surveyor finds out whether a host has what the databases of its PostgreSQL need. A
// replica is asked as well as a primary: its databases can be opened. It looks at
// some databases a time, each for a moment, and loads none of their libraries. Its
// methods must not be called at the same time.
type Surveyor struct {
	to    endpoint
	known map[uint32]*databaseNeeds
}

// databaseNeeds are those of one database, as they were seen when it was last open.
type databaseNeeds struct {
	at, due      time.Time
	libraries    []string
	extensions   map[string]string // versions by name
	dictionaries []string          // names of files
	collations   []collation
	sorted       bool     // there are indexes in its own order
	unlogged     Unlogged // without the database's name
	refused      string   // why it could not be opened
	vain         int      // looks that have failed, for a reason of the moment, where none has succeeded
}

type collation struct {
	Name, Provider, Locale, Want, Have string
	Sorted                             bool
}

type database struct {
	OID                          uint32
	Name                         string
	Open                         bool
	Collate, Ctype               string
	Provider, Locale, Want, Have string
}

// NewSurveyor returns a Surveyor. It does not connect yet.
func NewSurveyor(cfg ReaderConfig) *Surveyor {
	return &Surveyor{to: endpoint{cfg.SocketDir, cfg.Port, cfg.User, needsTimeout}, known: map[uint32]*databaseNeeds{}}
}

// Look asks PostgreSQL now.
func (s *Surveyor) Look(ctx context.Context) (Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, needsAtOnce*needsTimeout)
	defer cancel()
	conn, err := s.open(ctx, "postgres", map[string]string{})
	if err != nil {
		return Survey{}, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	h := &hostNeeds{conn: conn, needs: map[string]*Need{}, files: map[string]bool{}}
	databases, err := h.read(ctx)
	if err != nil {
		return Survey{}, fmt.Errorf("ask PostgreSQL what its databases need: %w", err)
	}
	s.lookInto(ctx, databases, h)
	out := Survey{Recovery: h.recovery}
	out.Unseen, out.Silent = s.missed(databases, h)
	for _, d := range databases {
		k := s.known[d.OID]
		if k == nil || k.vain > 0 {
			continue
		}
		out.Unlogged.add(d.Name, k.unlogged)
		if err := h.add(ctx, d, k); err != nil {
			return Survey{}, fmt.Errorf("look for what database %s needs: %w", d.Name, err)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(h.needs)) {
		n := h.needs[key]
		slices.Sort(n.Databases)
		n.Databases = slices.Compact(n.Databases)
		out.Needs = append(out.Needs, *n)
	}
	return out, nil
}

// open connects to a database, with these parameters. It loads no libraries: without one
// that lacks, no session begins.
func (s *Surveyor) open(ctx context.Context, name string, options map[string]string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig("sslmode=disable")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	c.Host, c.Port, c.User, c.Database, c.Password = s.to.dir, s.to.port, s.to.user, name, ""
	c.TLSConfig, c.Fallbacks, c.ValidateConnect, c.AfterConnect = nil, nil, nil, nil
	c.ConnectTimeout = s.to.timeout
	c.RuntimeParams = map[string]string{
		"application_name": ownName, "session_preload_libraries": "", "local_preload_libraries": "",
		"statement_timeout": strconv.FormatInt(s.to.timeout.Milliseconds(), 10), "lock_timeout": "500",
	}
	maps.Copy(c.RuntimeParams, options)
	return pgx.ConnectConfig(ctx, pgsession.Apply(c))
}

// turn returns the databases at which to look in this round: all new ones, and some
// that were seen the longest ago.
func (s *Surveyor) turn(databases []database, h *hostNeeds) []database {
	there := map[uint32]bool{}
	var due []database
	for _, d := range databases {
		there[d.OID] = true
		if k := s.known[d.OID]; d.Open && !h.lacks(d) && (k == nil || time.Now().After(k.due)) {
			due = append(due, d)
		}
	}
	maps.DeleteFunc(s.known, func(oid uint32, _ *databaseNeeds) bool { return !there[oid] })
	last := func(d database) time.Time {
		if k := s.known[d.OID]; k != nil {
			return k.at
		}
		return time.Time{}
	}
	slices.SortStableFunc(due, func(a, b database) int { return last(a).Compare(last(b)) })
	fresh := slices.IndexFunc(due, func(d database) bool { return s.known[d.OID] != nil })
	if fresh < 0 {
		return due
	}
	return due[:max(fresh, min(len(due), needsAtOnce))]
}

// missed are the databases of whose needs nothing is known. One that does not answer in
// time may never do so: nobody should wait for it.
func (s *Surveyor) missed(databases []database, h *hostNeeds) (unseen int, silent []string) {
	for _, d := range databases {
		k := s.known[d.OID]
		switch {
		case !d.Open || h.lacks(d):
		case k != nil && k.vain >= needsTries:
			silent = append(silent, d.Name)
		case k == nil || k.vain > 0:
			unseen++
		}
	}
	return unseen, silent
}

// lookInto opens the databases whose turn it is.
func (s *Surveyor) lookInto(ctx context.Context, databases []database, h *hostNeeds) {
	options := map[string]string{}
	if h.major >= 17 {
		options["event_triggers"] = "off" // one may run at each login
	}
	begin := time.Now()
	for _, d := range s.turn(databases, h) {
		start := time.Now()
		if start.Sub(begin) > needsRound {
			return
		}
		k, err := s.lookAt(ctx, d.Name, options)
		if ctx.Err() != nil {
			return
		}
		var refused *pgconn.ConnectError
		var pg *pgconn.PgError
		switch {
		case err == nil:
		case errors.As(err, &refused) && errors.As(err, &pg) && telling(pg.Code):
			k = &databaseNeeds{refused: pg.Message}
		case s.known[d.OID] == nil:
			k = &databaseNeeds{vain: 1}
		default:
			k = s.known[d.OID] // as it was; it is busy, or just being dropped
			if k.vain > 0 {
				k.vain++
			}
		}
		k.at = time.Now()
		k.due = k.at.Add(needsShare * k.at.Sub(start))
		if k.vain > 0 { // a server that has just started refuses at once
			k.due = k.due.Add(needsAgain)
		}
		s.known[d.OID] = k
	}
}

// telling says whether an error with this code tells of the database, and not of the
// moment: a server that is full, starts or stops, a conflict with recovery, a timeout.
func telling(code string) bool {
	return !slices.ContainsFunc([]string{"08", "3D", "40", "53", "55", "57"}, func(class string) bool { return strings.HasPrefix(code, class) })
}

// lookAt reads what one database needs.
func (s *Surveyor) lookAt(ctx context.Context, name string, options map[string]string) (*databaseNeeds, error) {
	ctx, cancel := context.WithTimeout(ctx, needsTimeout)
	defer cancel()
	conn, err := s.open(ctx, name, options)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	k := &databaseNeeds{extensions: map[string]string{}}
	rows, err := conn.Query(ctx, "SELECT DISTINCT probin FROM pg_proc WHERE probin IS NOT NULL")
	if err == nil {
		k.libraries, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if err != nil {
		return nil, err
	}
	rows, err = conn.Query(ctx, "SELECT extname, extversion FROM pg_extension")
	if err != nil {
		return nil, err
	}
	var extension, version string
	if _, err = pgx.ForEachRow(rows, []any{&extension, &version}, func() error { k.extensions[extension] = version; return nil }); err != nil {
		return nil, err
	}
	rows, err = conn.Query(ctx, "SELECT DISTINCT dictinitoption, dicttemplate = 3742 FROM pg_ts_dict WHERE dictinitoption IS NOT NULL")
	if err != nil {
		return nil, err
	}
	var files string
	var thesaurus bool
	if _, err = pgx.ForEachRow(rows, []any{&files, &thesaurus}, func() error {
		k.dictionaries = append(k.dictionaries, dictionaryFiles(files, thesaurus)...)
		return nil
	}); err != nil {
		return nil, err
	}
	rows, err = conn.Query(ctx, "SELECT count(*) OVER (), oid::regclass::text FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY relname LIMIT $1", unloggedNamed)
	if err != nil {
		return nil, err
	}
	var table string
	if _, err = pgx.ForEachRow(rows, []any{&k.unlogged.Count, &table}, func() error { k.unlogged.Names = append(k.unlogged.Names, table); return nil }); err != nil {
		return nil, err
	}
	// The first ones of all are the database's own and those without rules.
	rows, err = conn.Query(ctx, `
WITH sorted AS (SELECT DISTINCT unnest(indcollation) AS oid FROM pg_index),
used AS (SELECT DISTINCT attcollation AS oid FROM pg_attribute UNION SELECT oid FROM sorted)
SELECT oid::regcollation::text, collprovider::text, coalesce(collcollate, ''), coalesce(collversion, ''), coalesce(pg_collation_actual_version(oid), ''), oid IN (SELECT oid FROM sorted)
  FROM pg_collation JOIN used USING (oid) WHERE oid NOT IN (100, 950, 951) AND collprovider IN ('c', 'i') ORDER BY 1`)
	if err == nil {
		k.collations, err = pgx.CollectRows(rows, pgx.RowToStructByPos[collation])
	}
	if err != nil {
		return nil, err
	}
	return k, conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_index WHERE 100 = ANY (indcollation))").Scan(&k.sorted)
}

var (
	// dictionaryOption fits an option that names a file. PostgreSQL takes no other names.
	dictionaryOption = regexp.MustCompile(`\b(dictfile|afffile|stopwords|synonyms|rules) = '?([a-z0-9_]+)`)
	dictionarySuffix = map[string]string{"dictfile": ".dict", "afffile": ".affix", "stopwords": ".stop", "synonyms": ".syn", "rules": ".rules"}
)

// dictionaryFiles are those that a dictionary for text search reads, by its options.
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

// hostNeeds gathers what the databases need, and looks for it through the server,
// which sees the host as its sessions do.
type hostNeeds struct {
	conn     *pgx.Conn
	recovery bool
	major    int
	libdir   string // $libdir
	sharedir string
	path     string            // dynamic_library_path
	versions map[string]string // of the extensions that the host could install
	needs    map[string]*Need
	files    map[string]bool // that were looked for, and whether they are there
}

// read looks at what all databases share.
func (h *hostNeeds) read(ctx context.Context) ([]database, error) {
	err := h.conn.QueryRow(ctx, `SELECT pg_is_in_recovery(), current_setting('server_version_num')::int / 10000, current_setting('dynamic_library_path'),
		(SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'), (SELECT setting FROM pg_config WHERE name = 'SHAREDIR')`).Scan(&h.recovery, &h.major, &h.path, &h.libdir, &h.sharedir)
	if err != nil {
		return nil, err
	}
	versions := `'c', '', '', ''`
	if h.major >= 15 {
		versions = `datlocprovider::text, coalesce(to_jsonb(d)->>'daticulocale', to_jsonb(d)->>'datlocale', datcollate), coalesce(datcollversion, ''), coalesce(pg_database_collation_actual_version(oid), '')`
	}
	rows, err := h.conn.Query(ctx, `SELECT oid, datname, datallowconn, datcollate, datctype, `+versions+` FROM pg_database d ORDER BY datname`)
	if err != nil {
		return nil, err
	}
	databases, err := pgx.CollectRows(rows, pgx.RowToStructByPos[database])
	if err != nil {
		return nil, err
	}
	for _, d := range databases {
		for _, name := range []string{d.Collate, d.Ctype} {
			if err := h.locale(ctx, NeedLocale, name, d.Name); err != nil {
				return nil, err
			}
		}
	}
	if err := h.readSettings(ctx); err != nil {
		return nil, err
	}
	rows, err = h.conn.Query(ctx, "SELECT spcname, pg_tablespace_location(oid), (pg_stat_file(pg_tablespace_location(oid), true)).size IS NULL FROM pg_tablespace WHERE pg_tablespace_location(oid) <> ''")
	if err != nil {
		return nil, err
	}
	var space, dir string
	var missing bool
	if _, err = pgx.ForEachRow(rows, []any{&space, &dir, &missing}, func() error {
		h.need(Need{Kind: NeedDirectory, Name: dir, Missing: missing}, "")
		return nil
	}); err != nil {
		return nil, err
	}
	h.versions = map[string]string{}
	rows, err = h.conn.Query(ctx, "SELECT name, coalesce(default_version, '') FROM pg_available_extensions")
	if err != nil {
		return nil, err
	}
	var name, version string
	_, err = pgx.ForEachRow(rows, []any{&name, &version}, func() error { h.versions[name] = version; return nil })
	return databases, err
}

// readSettings looks for the libraries that the server and its sessions begin with.
func (h *hostNeeds) readSettings(ctx context.Context) error {
	type setting struct{ Database, Name, Value string }
	rows, err := h.conn.Query(ctx, `
SELECT '', name, setting FROM pg_settings WHERE name = 'shared_preload_libraries'
UNION ALL -- this session has none
(SELECT DISTINCT ON (name) '', name, coalesce(setting, '') FROM pg_file_settings WHERE name IN ('session_preload_libraries', 'local_preload_libraries') ORDER BY name, seqno DESC)
UNION ALL
SELECT coalesce(datname, ''), split_part(c, '=', 1), substr(c, strpos(c, '=') + 1)
  FROM pg_db_role_setting s LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) c
 WHERE c ~ '^(session_preload_libraries|local_preload_libraries|lc_[a-z]+)='`)
	if err != nil {
		return err
	}
	settings, err := pgx.CollectRows(rows, pgx.RowToStructByPos[setting])
	if err != nil {
		return err
	}
	for _, s := range settings {
		if strings.HasPrefix(s.Name, "lc_") {
			if err := h.locale(ctx, NeedCollation, s.Value, s.Database); err != nil {
				return err
			}
			continue
		}
		kind := NeedPreload
		if s.Name == "shared_preload_libraries" {
			kind = NeedStart
		}
		for _, file := range preloads(s.Name, s.Value) {
			if err := h.library(ctx, kind, file, s.Database); err != nil {
				return err
			}
		}
	}
	return nil
}

// need notes what a database needs; "" is the server.
func (h *hostNeeds) need(n Need, database string) {
	key := strings.Join([]string{string(n.Kind), n.Name, n.Want, n.Have, n.Collation}, "\x00")
	have := h.needs[key]
	if have == nil {
		have = &n
		h.needs[key] = have
	}
	have.Sorted = have.Sorted || n.Sorted
	if database != "" { // some come twice
		have.Databases = append(have.Databases, database)
	}
}

// locale looks for a locale by setting one of the server's parameters to it for a
// moment: whoever starts a session gets the same answer.
func (h *hostNeeds) locale(ctx context.Context, kind NeedKind, name, database string) error {
	if name == "" || name == "C" || name == "POSIX" {
		return nil
	}
	there, known := h.files["locale "+name]
	if !known {
		_, err := h.conn.Exec(ctx, "SELECT set_config('lc_monetary', $1, true)", name)
		var pg *pgconn.PgError
		if err != nil && (!errors.As(err, &pg) || pg.Code != "22023") { // invalid_parameter_value
			return err
		}
		there = err == nil
		h.files["locale "+name] = there
	}
	if !there {
		h.need(Need{Kind: kind, Name: name, Missing: true}, database)
	}
	return nil
}

// lacks says whether the host lacks a database's own locale: nobody can open it.
func (h *hostNeeds) lacks(d database) bool {
	for _, name := range []string{d.Collate, d.Ctype} {
		if there, known := h.files["locale "+name]; known && !there {
			return true
		}
	}
	return false
}

// library looks for a library where the server would.
func (h *hostNeeds) library(ctx context.Context, kind NeedKind, file, database string) error {
	return h.file(ctx, Need{Kind: kind, Name: file}, database, libraryPaths(file, h.libdir, h.path, h.major))
}

// file looks for a file that may be in one of several places.
func (h *hostNeeds) file(ctx context.Context, n Need, database string, paths []string) error {
	there, known := h.files[n.Name]
	if !known {
		err := h.conn.QueryRow(ctx, "SELECT coalesce(bool_or((pg_stat_file(f, true)).size IS NOT NULL), false) FROM unnest($1::text[]) f", paths).Scan(&there)
		var pg *pgconn.PgError
		if errors.As(err, &pg) && pg.Code == "42501" { // it may not look: nothing is known of it
			there, err = true, nil
		}
		if err != nil {
			return err
		}
		h.files[n.Name] = there
	}
	n.Missing = !there
	h.need(n, database)
	return nil
}

// localLibraries begins the libraries that any user may have loaded.
const localLibraries = "$libdir/plugins/"

// preloads are the libraries that a parameter has loaded.
func preloads(parameter, value string) (files []string) {
	for file := range strings.SplitSeq(value, ",") {
		file = strings.Trim(strings.TrimSpace(file), `"`)
		if file == "" {
			continue
		}
		if parameter == "local_preload_libraries" && !strings.Contains(file, "/") {
			file = localLibraries + file
		}
		files = append(files, file)
	}
	return files
}

// CheckPreload says, as PostgreSQL does to each new session, which library of a parameter
// it could not load. It looks where a server with this $libdir and dynamic_library_path
// would, and loads nothing.
func CheckPreload(parameter, value, libdir, path string, major int) error {
	for _, file := range preloads(parameter, value) {
		name, local := strings.CutPrefix(file, localLibraries)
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

// libraryPaths are the places in which PostgreSQL looks for a library.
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

// add notes what a database needs that was looked at.
func (h *hostNeeds) add(ctx context.Context, d database, k *databaseNeeds) error {
	if k.refused != "" {
		h.need(Need{Kind: NeedAccess, Name: k.refused, Missing: true}, d.Name)
	}
	for _, file := range k.libraries {
		if err := h.library(ctx, NeedLibrary, file, d.Name); err != nil {
			return err
		}
	}
	for _, file := range k.dictionaries {
		path := h.sharedir + "/tsearch_data/" + file
		if err := h.file(ctx, Need{Kind: NeedDictionary, Name: path}, d.Name, []string{path}); err != nil {
			return err
		}
	}
	for name, want := range k.extensions {
		have, there := h.versions[name]
		if there && newer(want, have) {
			err := h.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_available_extension_versions WHERE name = $1 AND version = $2)", name, want).Scan(&there)
			if err != nil {
				return err
			}
		}
		if !there {
			h.need(Need{Kind: NeedExtension, Name: name, Want: want, Have: have, Missing: true}, d.Name)
		}
	}
	own := collation{Provider: d.Provider, Locale: d.Locale, Want: d.Want, Have: d.Have, Sorted: k.sorted}
	for _, c := range append(k.collations, own) {
		if c.Provider == "c" && c.Name != "" { // its own locale was looked for
			if err := h.locale(ctx, NeedCollation, c.Locale, d.Name); err != nil {
				return err
			}
		}
		if c.Want != "" && c.Have != "" && c.Want != c.Have {
			h.need(Need{Kind: NeedOrder, Name: cmp.Or(c.Locale, c.Name), Collation: c.Name, Want: c.Want, Have: c.Have, ICU: c.Provider == "i", Sorted: c.Sorted, Missing: true}, d.Name)
		}
	}
	return nil
}

// newer compares versions that are numbers and dots; others are never newer.
func newer(a, b string) bool {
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

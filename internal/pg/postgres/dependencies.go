package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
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

package postgres

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// maxScanFailures is the number of failed scans after which a new database counts as unresponsive. A freshly started server
// on a busy host is briefly slow.
const maxScanFailures = 2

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

// DependencyCheck reads what a database needs from its host, for a [DependencyScanner].
var DependencyCheck = &Check{Read: func(ctx context.Context, conn *pgx.Conn) (any, error) { return scanDatabase(ctx, conn) }}

// DependencyScanner checks whether the host satisfies the dependencies of its databases, on a primary or a replica.
// It is not safe for concurrent use.
type DependencyScanner struct {
	server pgsession.Local
	shared SharedSession

	// The last report, and what it was derived from.
	report    DependencyReport
	checkedAt time.Time
	revision  Revision
	paths     []string
	stamp     string // of paths
}

// databaseScan is the result of the last scan of one database.
type databaseScan struct {
	libraries    []string
	extensions   map[string]string // versions by name
	dictionaries []string          // names of files
	collations   []collation
	indexed      bool           // indexes use the default collation
	unlogged     UnloggedTables // without the database's name
}

type collation struct {
	Name, Provider, Locale, Want, Have string
	Indexed                            bool
}

type database struct {
	OID                          uint32
	Name                         string
	Collate, Ctype               string
	Provider, Locale, Want, Have string
}

// NewDependencyScanner returns a DependencyScanner. It does not connect yet.
func NewDependencyScanner(server pgsession.Local, shared SharedSession) *DependencyScanner {
	server.Timeout = visitTimeout
	return &DependencyScanner{server: server, shared: shared}
}

// fileStampSQL returns a text that changes if one of the files appears, changes or vanishes.
const fileStampSQL = `SELECT coalesce(string_agg(concat(s.size, ' ', s.change), ','), '')
  FROM unnest($1::text[]) path, pg_stat_file(path, true) s`

// Scan compares the findings of [DependencyCheck] with the host. It must get each inspection. While nothing is missing and neither
// the server nor the files have changed, it repeats its last report.
func (s *DependencyScanner) Scan(ctx context.Context, in Inspection) (DependencyReport, error) {
	var stamp string
	err := s.shared(ctx, func(conn *pgx.Conn) error { return conn.QueryRow(ctx, fileStampSQL, s.paths).Scan(&stamp) })
	unchanged := err == nil && stamp == s.stamp && in.Revision == s.revision && in.Visits == 0
	missing := slices.ContainsFunc(s.report.Dependencies, func(d Dependency) bool { return d.Missing })
	if unchanged && !missing && time.Since(s.checkedAt) < maxFindingAge {
		return s.report, nil
	}
	s.checkedAt = time.Time{}
	// An old session would still have a deleted locale in its memory.
	conn, err := s.server.Open(ctx, "postgres", nil)
	if err != nil {
		return DependencyReport{}, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	h := &hostChecker{conn: conn, deps: map[string]*Dependency{}, files: map[string]bool{}, paths: slices.Clone(localePaths)}
	report, err := h.check(ctx, in)
	if err != nil {
		return DependencyReport{}, err
	}
	slices.Sort(h.paths)
	s.report, s.checkedAt = report, time.Now()
	s.revision, s.paths, s.stamp = in.Revision, slices.Compact(h.paths), stamp
	return report, nil
}

// unscanned returns the databases with unknown dependencies. An unresponsive database may never answer in time, so callers should
// not wait for it.
func unscanned(databases []*InspectedDatabase) (pending int, unresponsive []string) {
	for _, d := range databases {
		switch f := d.Findings[DependencyCheck]; {
		case f.Value != nil || d.Refusal != "":
		case f.Failures >= maxScanFailures:
			unresponsive = append(unresponsive, d.Name)
		default:
			pending++
		}
	}
	return pending, unresponsive
}

// scanDatabase reads the dependencies of one database.
func scanDatabase(ctx context.Context, conn *pgx.Conn) (scan *databaseScan, err error) {
	scan = &databaseScan{extensions: map[string]string{}}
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

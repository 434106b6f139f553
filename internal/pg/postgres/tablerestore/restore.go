package tablerestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/asowner"
)

// ApplicationName marks the session that loads a table into the live database.
const ApplicationName = "pgha restore"

// Request describes the restore of one table.
type Request struct {
	Table        string   // with or without its schema
	Databases    []string // exactly one of them must have the table
	Schema       string   // receives the rows if the table's name is in use; see [SchemaFor]
	Source, Live Connect
	BinDir       string // PostgreSQL's binaries
	WorkDir      string // a private directory that the programs can write
	Command      func(ctx context.Context, path string, args ...string) *exec.Cmd
}

// SchemaFor returns the name of the schema for rows restored to the given time.
func SchemaFor(at time.Time) string { return "restored_" + at.UTC().Format("20060102_150405") }

// schemaPattern matches the names of [SchemaFor], in Go and in SQL.
const schemaPattern = `^restored_\d{8}_\d{6}$`

var schemaRE = regexp.MustCompile(schemaPattern)

// IsSchemaOfCopies reports whether [SchemaFor] can have made a name.
func IsSchemaOfCopies(name string) bool { return schemaRE.MatchString(name) }

// Result describes a restored table. The names of tables are quoted for SQL.
type Result struct {
	Database string `json:"database"`
	Table    string `json:"table"`
	Into     string `json:"into"`
	// InUse is the live table, index or sequence whose name made Into differ from Table.
	InUse   string    `json:"in_use,omitempty"`
	Rows    int64     `json:"rows"`
	Created []string  `json:"created,omitempty"` // missing prerequisites, such as types
	LeftOut []Omitted `json:"left_out,omitempty"`
	// Publications include the new table by its schema or database, so their subscribers receive its rows.
	Publications []string `json:"publications,omitempty"`
	// LeftOutSQL is a psql script that creates the objects of LeftOut. It is empty if it would exceed 512 kB.
	LeftOutSQL string `json:"left_out_sql,omitempty"`
	// Undo is set if Into differs from Table.
	Undo Undo `json:"undo,omitzero"`
}

// Omitted is an object that was not restored.
type Omitted struct {
	Object string `json:"object"`
	Reason string `json:"reason"`
}

const maxScript = 512 << 10

type job struct {
	Request
	source, live *pgx.Conn
	table        table
	entries      []entry
	parts        map[address]bool
	owners       map[address]ownership
	dependents   []dependent
	runner       *asowner.Runner
	relations    []string // the names of the new relations
	result       Result
}

func (j *job) usesSeparateTable() bool { return j.result.InUse != "" }

func (j *job) exec(ctx context.Context, sql string) error {
	return j.live.PgConn().Exec(ctx, sql).Close()
}

// Run restores the table.
func (r Request) Run(ctx context.Context) (Result, error) {
	t, database, err := r.find(ctx)
	if err != nil {
		return Result{}, err
	}
	j := &job{Request: r, table: t, result: Result{Database: database, Table: t.Name, Into: t.Name}}
	j.source, err = r.Source.open(ctx, database)
	if err != nil {
		return Result{}, err
	}
	defer func() { _ = j.source.Close(ctx) }()
	j.live, err = OpenLive(ctx, r.Live, database)
	if err != nil {
		return Result{}, err
	}
	defer func() { _ = j.live.Close(ctx) }() // rolls back after a failure
	s, err := j.plan(ctx)
	if err == nil {
		err = j.load(ctx, s)
	}
	if err != nil {
		return Result{}, fmt.Errorf("table %s was not restored, and the database is unchanged: %w", t.Name, withRemedy(err))
	}
	if err := j.exec(ctx, "COMMIT"); err != nil {
		return Result{}, fmt.Errorf("the commit was not confirmed: %w: if %s exists, it is complete", err, j.result.Into)
	}
	return j.result, nil
}

// withRemedy adds advice to the errors that the state of the live database causes.
func withRemedy(err error) error {
	var pg *pgconn.PgError
	if !errors.As(err, &pg) {
		return err
	}
	frames := slices.Collect(strings.Lines(pg.Where))
	function := slices.IndexFunc(frames, func(line string) bool { return strings.Contains(line, "SQL function ") })
	switch {
	case function >= 0 && slices.Contains([]string{"42883", "42P01", "42704"}, pg.Code): // an undefined function, table or type
		return fmt.Errorf("%w in %s. The restore runs with an empty search_path: "+
			"if all its callers use one search_path, then in a session with that path, "+
			"run ALTER FUNCTION … SET search_path FROM CURRENT, and repeat",
			err, strings.TrimSpace(frames[function]))
	case pg.Code == "42704": // a role or a tablespace
		return fmt.Errorf("%w: create that object and repeat the command", err)
	case pg.Code == "42501":
		return fmt.Errorf("%w. The table is restored with its owner's rights: grant the owner that privilege, and repeat the command", err)
	case strings.HasPrefix(pg.Code, "22"), pg.Code == "23514":
		return fmt.Errorf(`%w. A type or check of the live database rejects an old row: restore with --beside and export the rows with \copy`, err)
	}
	return err
}

// OpenLive connects to the database that receives a table.
func OpenLive(ctx context.Context, live Connect, database string) (*pgx.Conn, error) {
	conn, err := live.open(ctx, database)
	if sqlState(err) == "3D000" {
		err = fmt.Errorf("database %q does not exist on the primary: check the name, or create it with pgha db create", database)
	}
	return conn, err
}

// plan chooses the destination and the objects to create.
func (j *job) plan(ctx context.Context) (s selection, err error) {
	list, err := query[part](ctx, j.source, partsSQL, j.table.OID)
	if err != nil {
		return s, err
	}
	j.parts = map[address]bool{}
	for _, p := range list {
		j.parts[address{p.Catalog, p.OID}] = true
		if p.Relation != "" {
			j.relations = append(j.relations, p.Relation)
		}
	}
	err = j.live.QueryRow(ctx, "SELECT n FROM unnest($1::text[]) n WHERE to_regclass(n) IS NOT NULL", j.relations).Scan(&j.result.InUse)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return s, err
	}
	if j.usesSeparateTable() {
		j.result.Into = j.Schema + "." + j.table.Bare
		j.relations = []string{j.result.Into}
		j.result.Undo, err = j.planUndo(ctx)
		if err != nil {
			return s, err
		}
	}
	j.entries, err = j.dumpSchema(ctx)
	if err != nil {
		return s, err
	}
	s = decideEntries(j.entries, j.parts, j.usesSeparateTable(), func(a address) bool {
		missing, failure := j.isMissing(ctx, a)
		err = cmp.Or(err, failure)
		return missing
	})
	switch {
	case err != nil:
		return s, err
	case len(s.blocked) > 0:
		return s, fmt.Errorf("the table needs %s, which no longer exists: restore that first", j.describe(ctx, s.blocked[0]))
	case !j.usesSeparateTable() && !slices.ContainsFunc(s.create, func(e entry) bool { return e.address == address{pgClass, j.table.OID} }):
		return s, errors.New("the table belongs to an extension: create the extension and repeat the command")
	}
	for _, e := range s.create {
		if e.Catalog != 0 && !j.parts[e.address] {
			j.result.Created = append(j.result.Created, j.describe(ctx, e))
		}
	}
	j.dependents, err = j.findDependents(ctx, s.leftOut)
	if err != nil {
		return s, err
	}
	return s, j.readOwners(ctx, slices.Concat(s.create, s.links))
}

func (j *job) begin(ctx context.Context) (err error) {
	if err := j.exec(ctx, "BEGIN; SET LOCAL application_name = '"+ApplicationName+"'"); err != nil {
		return err
	}
	j.runner, err = asowner.Begin(ctx, j.live)
	return err
}

// load runs the transaction up to its commit. Triggers are created after the rows, so they do not fire.
// Foreign keys come last, because they lock the tables that they reference.
func (j *job) load(ctx context.Context, s selection) error {
	for _, step := range []func() error{
		func() error { return j.begin(ctx) },
		func() error { return j.create(ctx, s.create, "--section=pre-data") },
		func() error { return j.createSeparate(ctx) },
		func() error {
			return j.withAccess(ctx, j.table.Owner, s.create, func() error { return j.loadRows(ctx) })
		},
		func() error { return j.setSequences(ctx, s.create) },
		func() error { return j.create(ctx, s.create, "--section=post-data") },
		func() error { return j.revokeDefaults(ctx) },
		func() error { return j.exec(ctx, "ANALYZE "+j.result.Into) },
		func() error { return j.live.QueryRow(ctx, publicationsSQL, j.relations).Scan(&j.result.Publications) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	for _, e := range s.leftOut {
		j.result.LeftOut = append(j.result.LeftOut, Omitted{j.describe(ctx, e), "depends on the table"})
	}
	failed, err := j.createLinks(ctx, s.links)
	if err != nil {
		return err
	}
	if err := j.handOver(ctx, s.create); err != nil {
		return err
	}
	if err := j.create(ctx, annotations(j.entries, s.create)); err != nil {
		return err
	}
	if err := j.runner.End(ctx); err != nil {
		return err
	}
	script, err := j.script(ctx, j.withAnnotations(append(failed, s.leftOut...)...))
	if err != nil {
		return err
	}
	rest, err := j.completeScript(ctx, s.leftOut)
	if len(script)+len(rest) <= maxScript {
		j.result.LeftOutSQL = script + rest
	}
	return err
}

func (j *job) withAnnotations(objects ...entry) []entry {
	return slices.Concat(objects, annotations(j.entries, objects))
}

// createLinks creates the links that the live database accepts, and returns the others.
func (j *job) createLinks(ctx context.Context, links []entry) (failed []entry, err error) {
	for _, e := range links {
		if err := j.exec(ctx, "SAVEPOINT link"); err != nil {
			return nil, err
		}
		end := "RELEASE link"
		if err := j.create(ctx, j.withAnnotations(e)); sqlState(err) != "" {
			failed, end = append(failed, e), "ROLLBACK TO link; RELEASE link"
			j.result.LeftOut = append(j.result.LeftOut, Omitted{j.describe(ctx, e), err.Error()})
		} else if err != nil {
			return nil, err
		}
		if err := j.exec(ctx, end); err != nil {
			return nil, err
		}
	}
	return failed, nil
}

// createSeparate creates a plain table for the old rows. Defaults, triggers and foreign keys would tie it to live objects,
// and grants without the row security policies would expose rows.
func (j *job) createSeparate(ctx context.Context) error {
	if !j.usesSeparateTable() {
		return nil
	}
	var columns string
	err := j.source.QueryRow(ctx, `
		SELECT coalesce(string_agg(format('%I %s', attname, format_type(atttypid, atttypmod))
			|| coalesce(' COLLATE ' || nullif(attcollation, 0)::regcollation, ''), ', ' ORDER BY attnum), '')
		FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped AND attgenerated <> 'v'`, j.table.OID).Scan(&columns)
	if err != nil {
		return err
	}
	err = j.exec(ctx, fmt.Sprintf(`CREATE SCHEMA IF NOT EXISTS %[1]s; GRANT USAGE ON SCHEMA %[1]s TO %[2]s;
		CREATE TABLE %[3]s (%[4]s); ALTER TABLE %[3]s OWNER TO %[2]s`, j.Schema, j.table.Owner, j.result.Into, columns))
	if sqlState(err) == "42P07" {
		return errRestoredEarlier(j.result.Into)
	}
	return err
}

// revokeDefaults removes the grants of ALTER DEFAULT PRIVILEGES, which the table may not have had.
func (j *job) revokeDefaults(ctx context.Context) error {
	var sql string
	err := j.live.QueryRow(ctx, `
		SELECT coalesce(string_agg(DISTINCT
			format('REVOKE ALL ON %s FROM %s;', n, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')), ''), '')
		FROM unnest($1::text[]) n JOIN pg_class c ON c.oid = to_regclass(n), aclexplode(relacl)
		WHERE grantee <> relowner`, j.relations).Scan(&sql)
	if err != nil {
		return err
	}
	return j.exec(ctx, sql)
}

package dbimport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"pgha/api"
	"pgha/internal/base/asowner"
	"pgha/internal/base/stall"
	"pgha/internal/ops"
)

// comparisonSessions is the number of tables that each server reads at once.
const comparisonSessions = 4

// item is something of the source that has contents.
type item struct {
	Name, Kind string // Kind is pg_class.relkind, or "L" for all large objects
	Bytes      int64
	Columns    string
	Generated  bool // has a generated column
	Extension  string
	// For the table of an extension: Dumped is set if the extension asks pg_dump for rows, and Condition selects them.
	Dumped    bool
	Condition string
	Readable  bool
}

// itemsSQL shares no condition with the queries that select what to copy, so that it finds what they miss.
const itemsSQL = `SELECT c.oid::regclass::text, relkind::text, coalesce(pg_table_size(c.oid), 0),
	coalesce((SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0
		AND NOT attisdropped), ''),
	EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> ''), coalesce(extname, ''),
	coalesce(c.oid = ANY (extconfig), false), coalesce(extcondition[array_position(extconfig, c.oid)], ''),
	has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid)
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
LEFT JOIN pg_depend ON (classid, objid, deptype) = (c.tableoid, c.oid, 'e') LEFT JOIN pg_extension e ON e.oid = refobjid
WHERE relkind IN ('r', 'S', 'm', 'f') AND relpersistence <> 't' AND NOT (nspname IN ('pg_catalog', 'information_schema') AND c.oid < 16384)
UNION ALL SELECT 'large objects', 'L', pg_table_size('pg_largeobject'), '', false, '', false, '', true
ORDER BY 3 DESC, 1`

// omission returns the reason why an item is not copied, or "" if it must be equal.
func (i item) omission(skipped []string) string {
	switch {
	case i.Kind == "m":
		return "materialized views are refreshed from the copied tables"
	case i.Kind == "f":
		return "the rows of foreign tables are on another server"
	case i.Extension == "":
		return ""
	case slices.Contains(skipped, i.Extension):
		return "the extension " + i.Extension + " is left out"
	case !i.Dumped:
		return "the extension " + i.Extension + " creates them itself"
	case !i.Readable:
		return "the source's user cannot read these tables of the extension " + i.Extension
	case i.Extension == "pg_cron" && i.Name != "cron.job":
		return "pg_cron keeps writing to them"
	}
	return ""
}

// checksum does not depend on the order of rows.
type checksum struct {
	Count int64
	Sum   string
}

// largeObjectsSQL reads each large object in pieces of 1 MB.
const largeObjectsSQL = `WITH RECURSIVE piece(id, n, size, hash) AS (
	SELECT oid, 0::bigint, 1048576, 0::bigint FROM pg_largeobject_metadata
	UNION ALL SELECT id, n + 1, length(data), hashtextextended(concat(id, ' ', n, ' ', sha256(data)) COLLATE "C", 0)
	FROM piece, lo_get(id, n * 1048576, 1048576) data WHERE size = 1048576)
SELECT count(*) FILTER (WHERE n = 0) AS count, coalesce(sum(hash), 0)::text AS sum FROM piece`

// checksumSQL sums a 64-bit hash of each row's text. A row without a named type has no casts that a user could define.
func (i item) checksumSQL() string {
	switch i.Kind {
	case "L":
		return largeObjectsSQL
	case "S":
		return "SELECT 1::bigint AS count, (last_value, is_called)::text AS sum FROM " + i.Name
	}
	return fmt.Sprintf(`SELECT count(*) AS count, coalesce(sum(hashtextextended(ROW(%s)::text COLLATE "C", 0)), 0)::text AS sum FROM ONLY %s %s`,
		i.Columns, i.Name, i.Condition)
}

// difference describes how two checksums differ, or returns "".
func (i item) difference(there, here checksum) string {
	switch {
	case there == here:
		return ""
	case there.Count != here.Count:
		return fmt.Sprintf("%s (%d on the source, %d here)", i.Name, there.Count, here.Count)
	case i.Generated:
		return i.Name + " (other values, perhaps in a generated column whose function depends on a session's settings)"
	}
	return i.Name + " (other values)"
}

// comparer compares items in several pairs of sessions.
type comparer struct {
	queue chan item
	read  atomic.Int64 // bytes

	mu     sync.Mutex
	result api.ImportComparison
}

// compareItems accounts for all items of the source. It computes the checksums of those for which isPending is true, but
// does not compare them.
func (j *job) compareItems(ctx context.Context, isPending func(item) bool) (*api.ImportComparison, error) {
	start := time.Now()
	items, err := structs[item](ctx, j.src, itemsSQL)
	if err != nil {
		return nil, fmt.Errorf("list the source's relations: %w", err)
	}
	c := &comparer{queue: make(chan item, len(items))}
	c.result = api.ImportComparison{Different: []string{}, LeftOut: map[string]string{}}
	total := int64(1)
	for _, i := range items {
		if reason := i.omission(j.Skipped); reason != "" {
			c.result.LeftOut[i.Name] = reason
			continue
		}
		total += i.Bytes
		c.queue <- i
	}
	close(c.queue)
	const title = "comparing the contents with the source"
	j.run.Report(title)
	count := len(c.queue)
	var unread stall.Backlog
	progress := func() (float64, string) {
		unread.Observe(ctx, total-c.read.Load())
		return 0, fmt.Sprintf("%d%% of the data is compared, and %d of %d relations wait", 100*c.read.Load()/total, len(c.queue), count)
	}
	_, err = ops.WithProgress(j.run, title, progress, func() (struct{}, error) {
		group, ctx := errgroup.WithContext(ctx)
		for n := range min(comparisonSessions, count) {
			group.Go(func() error { return j.compareQueued(ctx, c, n == 0, isPending) })
		}
		return struct{}{}, group.Wait()
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", title, err)
	}
	slices.Sort(c.result.Different)
	c.result.Seconds = time.Since(start).Seconds()
	return &c.result, nil
}

// compareQueued works on the queue. Only the first pair of sessions is required: the source may admit no further one.
func (j *job) compareQueued(ctx context.Context, c *comparer, first bool, isPending func(item) bool) (err error) {
	src := j.src
	if !first {
		if src, err = j.Source.dial(ctx); err != nil {
			return ctx.Err()
		}
		defer disconnect(src)
	}
	dst, err := j.open(ctx, j.Database)
	if err != nil {
		return err
	}
	defer disconnect(dst)
	// The other formats are those of all sessions of pgha.
	if err := execute(ctx, dst, "SET timezone = UTC; SET lc_monetary = 'C'"); err != nil {
		return err
	}
	return asowner.InTransaction(ctx, dst, func(r *asowner.Runner) error {
		for i := range c.queue {
			difference, err := compareItem(ctx, src, dst, r, i)
			if err != nil {
				return fmt.Errorf("%s: %w", i.Name, err)
			}
			c.record(i, difference, isPending(i))
		}
		return nil
	})
}

func (c *comparer) record(i item, difference string, pending bool) {
	c.read.Add(i.Bytes)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case pending:
		c.result.LeftOut[i.Name] = "the cutover copies them"
		c.result.PendingBytes += uint64(i.Bytes)
	case difference == "":
		c.result.Equal++
	default:
		c.result.Different = append(c.result.Different, difference)
	}
}

// compareItem reads an item on both servers at once.
func compareItem(ctx context.Context, src, dst *pgx.Conn, r *asowner.Runner, i item) (difference string, err error) {
	if i.Kind != "L" {
		if exists, err := value[bool](ctx, dst, "SELECT to_regclass($1) IS NOT NULL", i.Name); !exists {
			return i.Name + " (missing here)", err
		}
	}
	sql := i.checksumSQL()
	var there checksum
	var here [1]checksum
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return src.QueryRow(ctx, sql, pgx.QueryExecModeExec).Scan(&there.Count, &there.Sum) })
	group.Go(func() error {
		if i.Kind == "r" {
			return r.Read(ctx, i.Name, sql, &here)
		}
		return dst.QueryRow(ctx, sql, pgx.QueryExecModeExec).Scan(&here[0].Count, &here[0].Sum)
	})
	if err := group.Wait(); err != nil {
		return "", err
	}
	return i.difference(there, here[0]), nil
}

// compare is the comparison of a cutover.
func (j *job) compare(ctx context.Context) (err error) {
	j.comparison, err = j.compareItems(ctx, func(item) bool { return false })
	return err
}

// reportComparison fails unless the copy equals the source, or was not compared.
func (j *job) reportComparison() error {
	c := j.comparison
	if c == nil {
		j.note("the copy is UNVERIFIED: it was not compared with the source")
		return nil
	}
	if len(c.Different) > 0 {
		return refuse("the copy differs from the source in %s: keep using the source, run pgha import abort and start again", list(c.Different))
	}
	byReason := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(c.LeftOut)) {
		byReason[c.LeftOut[name]] = append(byReason[c.LeftOut[name]], name)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		j.note("not compared, because %s: %s", reason, strings.Join(byReason[reason], ", "))
	}
	j.run.Report("the large objects and %d tables and sequences equal those of the source", c.Equal-1)
	return nil
}

// estimateCutover rehearses the comparison while the application is running.
func (j *job) estimateCutover(ctx context.Context) (*api.ImportComparison, error) {
	all, err := j.relations(ctx)
	if err != nil {
		return nil, err
	}
	replicated := map[string]bool{}
	for _, name := range namesOf(all, j.replicated) {
		replicated[name] = true
	}
	c, err := j.compareItems(ctx, func(i item) bool { return !replicated[i.Name] })
	if err != nil {
		return nil, err
	}
	// A cutover reads the tables that are not replicated three more times, to notice writes.
	start := time.Now()
	for _, name := range namesOf(all, j.dumped) {
		if err := execute(ctx, j.src, "SELECT count(*) FROM ONLY "+name); err != nil {
			return nil, err
		}
	}
	c.DowntimeSeconds = c.Seconds + (j.quiet + 3*time.Since(start)).Seconds()
	return c, nil
}

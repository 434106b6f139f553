package collation

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Order is a collation whose recorded version differs from the host's.
type Order struct {
	Name     string `json:"name,omitempty"` // SQL name; "" is the database default
	Locale   string `json:"locale"`
	Library  string `json:"library"`
	Recorded string `json:"recorded"` // the version that sorted the data
	Version  string `json:"version"`  // the host's
	Change   Change `json:"change"`
	Indexes  int    `json:"indexes"` // number of indexes using the collation
	Bytes    int64  `json:"bytes"`   // their total size
	// Rules describes the partition bounds and check constraints that depend on the collation. REINDEX cannot repair rows that
	// violate them.
	Rules []string `json:"rules,omitempty"`
	// Used is set if a column or the whole database uses the collation, so PostgreSQL warns.
	Used bool `json:"-"`
	oid  uint32
}

// Doubtful reports whether indexes or constraints may rely on a sort order other than the host's.
func (o Order) Doubtful() bool { return o.Change != Same && (o.Indexes > 0 || len(o.Rules) > 0) }

// Index is an index whose sort order may no longer be valid.
type Index struct {
	OID           uint32
	Name          string // schema-qualified and quoted
	Table         string // likewise
	Bytes         int64
	BlocksWrites  bool     // cannot be rebuilt concurrently
	Collations    []string // by [Order.Name]
	collationOIDs []uint32
}

// constraint is a partition bound or check constraint that depends on sort order.
type constraint struct {
	Table, Description, Condition string
	collationOIDs                 []uint32
}

// Database is the result of inspecting one database.
type Database struct {
	OID         uint32
	Name        string
	Mismatches  []Order // used collations first, then by name
	Indexes     []Index // to be rebuilt, smallest first
	constraints []constraint
}

// UsedMismatches returns the mismatched collations that are in use.
func (d Database) UsedMismatches() []Order {
	return slices.DeleteFunc(slices.Clone(d.Mismatches), func(o Order) bool { return !o.Used })
}

// comparisonCollationsSQL finds the collations of ordering comparisons in a stored expression. Equality does not depend on the version.
const comparisonCollationsSQL = `(SELECT m[2]::oid FROM regexp_matches(%s, ':opno (\d+) [^(]*:inputcollid (\d+)', 'g') m
  WHERE m[1]::oid IN (SELECT amopopr FROM pg_amop WHERE amopmethod = 403 AND amopstrategy <> 3))`

const collationsSQL = `
SELECT c.oid, c.oid::regcollation::text, coalesce(nullif(collcollate, ''), to_jsonb(c)->>'colliculocale', to_jsonb(c)->>'colllocale', collname), CASE collprovider WHEN 'i' THEN 'ICU' ELSE 'glibc' END,
  collversion, coalesce(pg_collation_actual_version(c.oid), ''), EXISTS (SELECT FROM pg_attribute WHERE attcollation = c.oid AND attnum > 0)
FROM pg_collation c
WHERE collprovider IN ('c', 'i') AND collversion IS NOT NULL AND collencoding IN (-1, (SELECT encoding FROM pg_database WHERE datname = current_database()))`

const defaultCollationSQL = `
SELECT 100::oid, '', coalesce(nullif(to_jsonb(d)->>'daticulocale', ''), nullif(to_jsonb(d)->>'datlocale', ''), datcollate), CASE datlocprovider WHEN 'i' THEN 'ICU' ELSE 'glibc' END,
  datcollversion, coalesce(pg_database_collation_actual_version(oid), ''), true
FROM pg_database d WHERE datname = current_database() AND datlocprovider IN ('c', 'i') AND datcollversion IS NOT NULL`

// pattern_ops indexes compare bytes. So do hash indexes, except with nondeterministic collations.
var indexesSQL = `
SELECT i.indexrelid, format('%I.%I', n.nspname, c.relname), format('%I.%I', tn.nspname, t.relname), pg_relation_size(c.oid), i.indisexclusion, by.orders
FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
JOIN pg_class t ON t.oid = i.indrelid JOIN pg_namespace tn ON tn.oid = t.relnamespace
CROSS JOIN LATERAL (SELECT array_agg(DISTINCT o) AS orders FROM (
  SELECT k.o FROM unnest(i.indcollation::oid[], i.indclass::oid[]) k(o, class) JOIN pg_opclass oc ON oc.oid = k.class
   WHERE opcname !~ 'pattern_ops$' AND (opcmethod <> 405 OR EXISTS (SELECT FROM pg_collation WHERE oid = k.o AND NOT collisdeterministic))
  UNION ALL ` + fmt.Sprintf(comparisonCollationsSQL, `concat(i.indexprs::text, i.indpred::text)`) + `
  UNION ALL SELECT rngcollation FROM pg_attribute JOIN pg_range r ON atttypid IN (rngtypid, (to_jsonb(r)->>'rngmultitypid')::oid) WHERE attrelid = i.indexrelid
) x(o) WHERE o = ANY ($1)) by
WHERE c.relkind = 'i' AND c.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'pg_toast') AND by.orders IS NOT NULL AND NOT ` + leftoverIndexSQL + `
ORDER BY 4, 2`

var constraintsSQL = `
SELECT c.oid::regclass::text, 'the bounds of the partition ' || c.oid::regclass::text, pg_get_partition_constraintdef(c.oid), p.partcollation::oid[]
FROM pg_partitioned_table p JOIN pg_inherits ON inhparent = p.partrelid JOIN pg_class c ON c.oid = inhrelid
WHERE partstrat = 'r' AND p.partcollation::oid[] && $1::oid[] AND c.relkind IN ('r', 'p') AND pg_get_partition_constraintdef(c.oid) IS NOT NULL
UNION ALL
SELECT c.oid::regclass::text, format('the constraint %I of %s', conname, c.oid::regclass), pg_get_expr(conbin, conrelid), by.orders
FROM pg_constraint k JOIN pg_class c ON c.oid = conrelid CROSS JOIN LATERAL (SELECT array_agg(DISTINCT o) AS orders FROM ` + fmt.Sprintf(comparisonCollationsSQL, "conbin::text") + ` x(o) WHERE o = ANY ($1)) by
WHERE contype = 'c' AND convalidated AND c.relkind = 'r' AND by.orders IS NOT NULL
ORDER BY 2`

// Inspect finds the collation version mismatches in conn's database and the objects that they affect. Call [Prepare] on conn first.
func Inspect(ctx context.Context, conn *pgx.Conn) (d Database, err error) {
	var major int
	err = conn.QueryRow(ctx, "SELECT oid, datname, current_setting('server_version_num')::int / 10000 FROM pg_database WHERE datname = current_database()").Scan(&d.OID, &d.Name, &major)
	if err != nil {
		return d, fmt.Errorf("check collation versions: %w", err)
	}
	query := collationsSQL
	if major >= 15 { // older servers record no version per database
		query += " UNION ALL " + defaultCollationSQL
	}
	rows, _ := conn.Query(ctx, query)
	d.Mismatches, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (o Order, err error) {
		err = row.Scan(&o.oid, &o.Name, &o.Locale, &o.Library, &o.Recorded, &o.Version, &o.Used)
		return o, err
	})
	if err != nil {
		return d, fmt.Errorf("check collation versions in database %s: %w", d.Name, err)
	}
	d.Mismatches = slices.DeleteFunc(d.Mismatches, func(o Order) bool { return o.Version == "" || o.Version == o.Recorded })
	var oids []uint32
	for i := range d.Mismatches {
		o := &d.Mismatches[i]
		o.Change = Compare(o.Library, o.Locale, o.Recorded, o.Version)
		oids = append(oids, o.oid)
	}
	if len(oids) == 0 {
		return d, nil
	}
	if err := d.findDependents(ctx, conn, oids); err != nil {
		return d, fmt.Errorf("find objects that depend on collations in database %s: %w", d.Name, err)
	}
	slices.SortStableFunc(d.Mismatches, func(a, b Order) int {
		return cmp.Or(boolInt(b.Used)-boolInt(a.Used), cmp.Compare(a.Name, b.Name))
	})
	return d, nil
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// findDependents finds the indexes and constraints that use the given collations.
func (d *Database) findDependents(ctx context.Context, conn *pgx.Conn, oids []uint32) error {
	rows, _ := conn.Query(ctx, indexesSQL, oids)
	indexes, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (i Index, err error) {
		err = row.Scan(&i.OID, &i.Name, &i.Table, &i.Bytes, &i.BlocksWrites, &i.collationOIDs)
		return i, err
	})
	if err != nil {
		return err
	}
	rows, _ = conn.Query(ctx, constraintsSQL, oids)
	constraints, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (r constraint, err error) {
		err = row.Scan(&r.Table, &r.Description, &r.Condition, &r.collationOIDs)
		return r, err
	})
	if err != nil {
		return err
	}
	suspect := map[uint32]bool{}
	for i := range d.Mismatches {
		o := &d.Mismatches[i]
		suspect[o.oid] = o.Change != Same
		for j, index := range indexes {
			if slices.Contains(index.collationOIDs, o.oid) {
				o.Used, o.Indexes, o.Bytes = true, o.Indexes+1, o.Bytes+index.Bytes
				indexes[j].Collations = append(indexes[j].Collations, o.Name)
			}
		}
		for _, r := range constraints {
			if slices.Contains(r.collationOIDs, o.oid) {
				o.Used, o.Rules = true, append(o.Rules, r.Description)
			}
		}
	}
	unaffected := func(collationOIDs []uint32) bool {
		return !slices.ContainsFunc(collationOIDs, func(oid uint32) bool { return suspect[oid] })
	}
	d.Indexes = slices.DeleteFunc(indexes, func(i Index) bool { return unaffected(i.collationOIDs) })
	d.constraints = slices.DeleteFunc(constraints, func(r constraint) bool { return unaffected(r.collationOIDs) })
	return nil
}

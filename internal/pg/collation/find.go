package collation

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Order is a collation of which another version is on record than the host has.
type Order struct {
	Name     string `json:"name,omitempty"` // as SQL writes it; "" is the database's own
	Locale   string `json:"locale"`
	Library  string `json:"library"`
	Recorded string `json:"recorded"` // by which the text was sorted
	Version  string `json:"version"`  // the host's
	Change   Change `json:"change"`
	Indexes  int    `json:"indexes"` // that are in this order
	Bytes    int64  `json:"bytes"`   // of them
	// Rules are partitions' bounds and check constraints that rest on it. No REINDEX
	// mends rows that break them.
	Rules []string `json:"rules,omitempty"`
	// Used says that a column is in this order, or the whole database: PostgreSQL warns.
	Used bool `json:"-"`
	oid  uint32
}

// Doubtful says that what was sorted may be in another order than the host's.
func (o Order) Doubtful() bool { return o.Change != Same && (o.Indexes > 0 || len(o.Rules) > 0) }

// Index is one in an order that may not be valid any more.
type Index struct {
	OID    uint32
	Name   string // with its schema, as SQL writes it
	Table  string // the same
	Bytes  int64
	Locks  bool     // it can only be made anew while nobody writes to its table
	Orders []string // by [Order.Name]
	orders []uint32
}

// rule is what rows have to comply with by their order.
type rule struct {
	Table, What, Condition string
	// Plain says that it calls nothing of a user's: what a superuser evaluates runs with
	// his rights.
	Plain  bool
	orders []uint32
}

// Database is what was found in one.
type Database struct {
	OID     uint32
	Name    string
	Orders  []Order // those that are used first, by name
	Indexes []Index // to be made anew, the smallest first
	rules   []rule
}

// Used are the orders in which there is something.
func (d Database) Used() []Order {
	return slices.DeleteFunc(slices.Clone(d.Orders), func(o Order) bool { return !o.Used })
}

// compares finds, in a stored expression, collations by which it compares text for more
// than equality, which no version changes.
const compares = `(SELECT m[2]::oid FROM regexp_matches(%s, ':opno (\d+) [^(]*:inputcollid (\d+)', 'g') m
  WHERE m[1]::oid IN (SELECT amopopr FROM pg_amop WHERE amopmethod = 403 AND amopstrategy <> 3))`

const ordersSQL = `
SELECT c.oid, c.oid::regcollation::text, coalesce(nullif(collcollate, ''), to_jsonb(c)->>'colliculocale', to_jsonb(c)->>'colllocale', collname), CASE collprovider WHEN 'i' THEN 'ICU' ELSE 'glibc' END,
  collversion, coalesce(pg_collation_actual_version(c.oid), ''), EXISTS (SELECT FROM pg_attribute WHERE attcollation = c.oid AND attnum > 0)
FROM pg_collation c
WHERE collprovider IN ('c', 'i') AND collversion IS NOT NULL AND collencoding IN (-1, (SELECT encoding FROM pg_database WHERE datname = current_database()))`

const ownSQL = `
SELECT 100::oid, '', coalesce(nullif(to_jsonb(d)->>'daticulocale', ''), nullif(to_jsonb(d)->>'datlocale', ''), datcollate), CASE datlocprovider WHEN 'i' THEN 'ICU' ELSE 'glibc' END,
  datcollversion, coalesce(pg_database_collation_actual_version(oid), ''), true
FROM pg_database d WHERE datname = current_database() AND datlocprovider IN ('c', 'i') AND datcollversion IS NOT NULL`

// Indexes with pattern_ops compare bytes, and so do hashes but for collations in which
// different strings are equal.
var indexesSQL = `
SELECT i.indexrelid, format('%I.%I', n.nspname, c.relname), format('%I.%I', tn.nspname, t.relname), pg_relation_size(c.oid), i.indisexclusion, by.orders
FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
JOIN pg_class t ON t.oid = i.indrelid JOIN pg_namespace tn ON tn.oid = t.relnamespace
CROSS JOIN LATERAL (SELECT array_agg(DISTINCT o) AS orders FROM (
  SELECT k.o FROM unnest(i.indcollation::oid[], i.indclass::oid[]) k(o, class) JOIN pg_opclass oc ON oc.oid = k.class
   WHERE opcname !~ 'pattern_ops$' AND (opcmethod <> 405 OR EXISTS (SELECT FROM pg_collation WHERE oid = k.o AND NOT collisdeterministic))
  UNION ALL ` + fmt.Sprintf(compares, `concat(i.indexprs::text, i.indpred::text)`) + `
  UNION ALL SELECT rngcollation FROM pg_attribute JOIN pg_range r ON atttypid IN (rngtypid, (to_jsonb(r)->>'rngmultitypid')::oid) WHERE attrelid = i.indexrelid
) x(o) WHERE o = ANY ($1)) by
WHERE c.relkind = 'i' AND c.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'pg_toast') AND by.orders IS NOT NULL AND NOT ` + leftover + `
ORDER BY 4, 2`

// Objects that are no part of PostgreSQL have numbers from 16384 on.
var rulesSQL = `
SELECT c.oid::regclass::text, 'the bounds of the partition ' || c.oid::regclass::text, pg_get_partition_constraintdef(c.oid), p.partexprs IS NULL, p.partcollation::oid[]
FROM pg_partitioned_table p JOIN pg_inherits ON inhparent = p.partrelid JOIN pg_class c ON c.oid = inhrelid
WHERE partstrat = 'r' AND p.partcollation::oid[] && $1::oid[] AND c.relkind IN ('r', 'p') AND pg_get_partition_constraintdef(c.oid) IS NOT NULL
UNION ALL
SELECT c.oid::regclass::text, format('the constraint %I of %s', conname, c.oid::regclass), pg_get_expr(conbin, conrelid),
  conbin::text !~ 'COERCETODOMAIN' AND NOT EXISTS (SELECT FROM regexp_matches(conbin::text, ':(?:opno|funcid) (\d+)', 'g') m WHERE m[1]::oid >= 16384), by.orders
FROM pg_constraint k JOIN pg_class c ON c.oid = conrelid CROSS JOIN LATERAL (SELECT array_agg(DISTINCT o) AS orders FROM ` + fmt.Sprintf(compares, "conbin::text") + ` x(o) WHERE o = ANY ($1)) by
WHERE contype = 'c' AND convalidated AND c.relkind = 'r' AND by.orders IS NOT NULL
ORDER BY 2`

// Look finds what is sorted by other versions than the host's in the database of a
// connection that [Prepare] has seen.
func Look(ctx context.Context, conn *pgx.Conn) (d Database, err error) {
	var major int
	err = conn.QueryRow(ctx, "SELECT oid, datname, current_setting('server_version_num')::int / 10000 FROM pg_database WHERE datname = current_database()").Scan(&d.OID, &d.Name, &major)
	if err != nil {
		return d, fmt.Errorf("look how text is sorted: %w", err)
	}
	query := ordersSQL
	if major >= 15 { // before, that of databases is not on record
		query += " UNION ALL " + ownSQL
	}
	rows, err := conn.Query(ctx, query)
	if err == nil {
		d.Orders, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (o Order, err error) {
			return o, row.Scan(&o.oid, &o.Name, &o.Locale, &o.Library, &o.Recorded, &o.Version, &o.Used)
		})
	}
	if err != nil {
		return d, fmt.Errorf("look how text is sorted in database %s: %w", d.Name, err)
	}
	d.Orders = slices.DeleteFunc(d.Orders, func(o Order) bool { return o.Version == "" || o.Version == o.Recorded })
	var oids []uint32
	for i := range d.Orders {
		o := &d.Orders[i]
		o.Change = Compare(o.Library, o.Locale, o.Recorded, o.Version)
		oids = append(oids, o.oid)
	}
	if len(oids) == 0 {
		return d, nil
	}
	if err := d.lookForIndexes(ctx, conn, oids); err != nil {
		return d, fmt.Errorf("look for what is sorted in database %s: %w", d.Name, err)
	}
	slices.SortStableFunc(d.Orders, func(a, b Order) int {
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

// lookForIndexes finds what is in these orders.
func (d *Database) lookForIndexes(ctx context.Context, conn *pgx.Conn, oids []uint32) error {
	rows, err := conn.Query(ctx, indexesSQL, oids)
	if err != nil {
		return err
	}
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (i Index, err error) {
		return i, row.Scan(&i.OID, &i.Name, &i.Table, &i.Bytes, &i.Locks, &i.orders)
	})
	if err != nil {
		return err
	}
	rows, err = conn.Query(ctx, rulesSQL, oids)
	if err != nil {
		return err
	}
	rules, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (r rule, err error) {
		return r, row.Scan(&r.Table, &r.What, &r.Condition, &r.Plain, &r.orders)
	})
	if err != nil {
		return err
	}
	doubtful := map[uint32]bool{}
	for i := range d.Orders {
		o := &d.Orders[i]
		doubtful[o.oid] = o.Change != Same
		for j, index := range all {
			if slices.Contains(index.orders, o.oid) {
				o.Used, o.Indexes, o.Bytes = true, o.Indexes+1, o.Bytes+index.Bytes
				all[j].Orders = append(all[j].Orders, o.Name)
			}
		}
		for _, r := range rules {
			if slices.Contains(r.orders, o.oid) {
				o.Used, o.Rules = true, append(o.Rules, r.What)
			}
		}
	}
	sure := func(orders []uint32) bool {
		return !slices.ContainsFunc(orders, func(oid uint32) bool { return doubtful[oid] })
	}
	d.Indexes = slices.DeleteFunc(all, func(i Index) bool { return sure(i.orders) })
	d.rules = slices.DeleteFunc(rules, func(r rule) bool { return sure(r.orders) })
	return nil
}

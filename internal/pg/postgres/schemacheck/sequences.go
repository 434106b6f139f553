package schemacheck

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"
)

const (
	// keyThreshold is the used part of a range from which a key is reported.
	keyThreshold = 0.75
	// sequenceBatch limits the locks of one transaction, because all sessions share the lock table.
	sequenceBatch = 250
	// maxWideSequences is the number of sequences above which those are skipped that only 64 bits limit.
	maxWideSequences = 1000
)

// keysSQL lists the sequences with their columns of less than 64 bits: those that own the sequence or have it as their default, and
// all that refer to these. pg_get_expr would lock a table that it is given.
const keysSQL = `
WITH RECURSIVE fed (seq, rel, num) AS (
    SELECT objid, refobjid, refobjsubid FROM pg_sequence JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = seqrelid
     WHERE refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
    UNION
    SELECT seqrelid, adrelid, adnum FROM pg_sequence
      JOIN pg_depend ON refclassid = 'pg_class'::regclass AND refobjid = seqrelid AND classid = 'pg_attrdef'::regclass
      JOIN pg_attrdef d ON d.oid = objid
     WHERE CASE WHEN strpos(adbin::text, '{VAR ') = 0 THEN pg_get_expr(adbin, 0) ~ '^\(?nextval\(.*::regclass\)(\)::\w+)?$' END
    UNION
    SELECT seq, conrelid, conkey[array_position(confkey, num::int2)]
      FROM fed JOIN pg_constraint ON contype = 'f' AND confrelid = rel AND num = ANY (confkey)
), narrow AS (
    SELECT seq, json_agg(json_build_object('OID', rel::int8, 'Number', num, 'Table', rel::regclass, 'Name', quote_ident(attname),
                                           'Max', CASE attlen WHEN 2 THEN 32767 ELSE 2147483647 END) ORDER BY rel, num) AS columns
      FROM fed JOIN pg_attribute ON attrelid = rel AND attnum = num JOIN pg_type t ON t.oid = atttypid
     WHERE attinhcount = 0 AND typoutput IN ('int2out'::regproc, 'int4out'::regproc)
       AND NOT EXISTS (SELECT FROM pg_class WHERE oid = rel AND relpersistence = 't') GROUP BY seq
)
SELECT seqrelid, seqrelid::regclass::text, seqmin, seqmax, seqincrement, seqstart, seqcycle, columns
  FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid LEFT JOIN narrow ON seq = seqrelid WHERE relpersistence <> 't' ORDER BY 1`

// valuesSQL takes the same lock as nextval. It returns NULL for an unused sequence, and for one that a migration has locked.
const valuesSQL = `
SELECT CASE WHEN id NOT IN (SELECT relation FROM pg_locks
                             WHERE locktype = 'relation' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
                               AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'))
            THEN pg_sequence_last_value(id) END
  FROM unnest($1::oid[]) WITH ORDINALITY AS s (id, position) ORDER BY position`

// needsMigrationSQL tells whether ALTER COLUMN TYPE may be refused, drop a domain, or run functions of the table's owner.
const needsMigrationSQL = `
SELECT relhassubclass OR relispartition OR relkind <> 'r' OR reloftype <> 0 OR atttypid NOT IN ('int2'::regtype, 'int4'::regtype)
       OR EXISTS (SELECT FROM pg_depend WHERE refclassid = c.tableoid AND refobjid = c.oid AND refobjsubid = attnum
                     AND deptype = 'n' AND classid <> 'pg_constraint'::regclass)
       OR EXISTS (SELECT FROM pg_depend part JOIN pg_depend code USING (classid, objid)
                   WHERE part.refclassid = c.tableoid AND part.refobjid = c.oid
                     AND classid = ANY ('{pg_constraint,pg_class,pg_statistic_ext}'::regclass[])
                     AND code.refclassid = ANY ('{pg_proc,pg_operator,pg_type}'::regclass[]))
  FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE c.oid = $1 AND attnum = $2`

// Key is a sequence with the columns that must hold its values.
type Key struct {
	OID                 uint32
	Sequence            string
	Min, Max, Increment int64
	Start               int64
	Cycles              bool
	Columns             []Column // those that are running out
	Value               int64    `db:"-"`
	// NeedsMigration is set if the superuser cannot simply change the type of the columns.
	NeedsMigration bool `db:"-"`
	// Dependents are the triggers, publications and functions that may rely on the present type of the columns.
	Dependents []string `db:"-"`
}

// Column is a column of the type smallint or integer.
type Column struct {
	OID         uint32 // of the table
	Number      int16
	Table, Name string
	Max         int64
}

// ReadScarceKeys returns the keys whose sequence or columns have used 75% of their range.
func ReadScarceKeys(ctx context.Context, conn *pgx.Conn) ([]Key, error) {
	if err := UseUTF8(ctx, conn); err != nil {
		return nil, err
	}
	keys, err := listKeys(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("list sequences: %w", err)
	}
	if len(keys) > maxWideSequences {
		keys = slices.DeleteFunc(keys, func(k Key) bool { return len(k.Columns) == 0 && k.isWide() })
	}
	var scarce []Key
	for batch := range slices.Chunk(keys, sequenceBatch) {
		found, err := selectScarce(ctx, conn, batch)
		if err != nil {
			return nil, fmt.Errorf("read sequences: %w", err)
		}
		scarce = append(scarce, found...)
	}
	if err := addDependents(ctx, conn, scarce); err != nil {
		return nil, fmt.Errorf("find what depends on keys: %w", err)
	}
	return scarce, nil
}

// listKeys spares a database without sequences the planning of keysSQL.
func listKeys(ctx context.Context, conn *pgx.Conn) ([]Key, error) {
	var exist bool
	if err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_sequence)").Scan(&exist); err != nil || !exist {
		return nil, err
	}
	rows, _ := conn.Query(ctx, keysSQL) // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Key])
}

func selectScarce(ctx context.Context, conn *pgx.Conn, keys []Key) (scarce []Key, err error) {
	var oids []uint32
	for _, k := range keys {
		oids = append(oids, k.OID)
	}
	rows, _ := conn.Query(ctx, valuesSQL, oids)
	values, err := pgx.CollectRows(rows, pgx.RowTo[*int64])
	if err != nil {
		return nil, err
	}
	for i, k := range keys {
		if values[i] == nil {
			continue
		}
		k.Value = *values[i]
		k.Columns = slices.DeleteFunc(k.Columns, func(c Column) bool { return k.columnUsage(c) < keyThreshold })
		for _, c := range k.Columns {
			var needed bool
			if err := conn.QueryRow(ctx, needsMigrationSQL, c.OID, c.Number).Scan(&needed); err != nil {
				return nil, err
			}
			k.NeedsMigration = k.NeedsMigration || needed
		}
		if k.Usage() >= keyThreshold {
			scarce = append(scarce, k)
		}
	}
	return scarce, nil
}

// Usage returns the used part of the tightest range. It is at least 1 if the next value does not fit.
func (k Key) Usage() float64 {
	usage := k.sequenceUsage()
	for _, c := range k.Columns {
		usage = max(usage, k.columnUsage(c))
	}
	return usage
}

func (k Key) sequenceUsage() float64 {
	switch {
	case k.Cycles:
		return 0
	case k.hasChosenLimit() && (k.Value == k.Start || (k.Value > k.Start) == (k.Increment > 0)):
		return k.usageBetween(k.Start, k.Limit())
	case k.Increment < 0:
		return k.usageBetween(k.Max, k.Min)
	}
	return k.usageBetween(k.Min, k.Max)
}

func (k Key) columnUsage(c Column) float64 {
	lowest := -c.Max - 1
	switch {
	case (k.Cycles || k.hasChosenLimit()) && k.Min >= lowest && k.Max <= c.Max:
		return 0
	case k.Increment < 0:
		return k.usageBetween(0, lowest)
	}
	return k.usageBetween(0, c.Max)
}

// usageBetween uses floating point, because the differences can exceed 64 bits.
func (k Key) usageBetween(first, last int64) float64 {
	left := float64(last) - float64(k.Value)
	if left/float64(k.Increment) < 1 {
		return 1
	}
	return 1 - left/(float64(last)-float64(first))
}

// Limit returns the bound that the sequence approaches.
func (k Key) Limit() int64 {
	if k.Increment < 0 {
		return k.Min
	}
	return k.Max
}

// hasChosenLimit reports whether the limit is not that of a type, as for numbers that must have eight digits.
func (k Key) hasChosenLimit() bool {
	return !slices.Contains([]int64{math.MinInt16, math.MaxInt16, math.MinInt32, math.MaxInt32, math.MinInt64, math.MaxInt64}, k.Limit())
}

// NearsChosenLimit reports whether the sequence runs out at a limit that the application has set, and may rely on.
func (k Key) NearsChosenLimit() bool { return k.hasChosenLimit() && k.sequenceUsage() >= keyThreshold }

func (k Key) isWide() bool {
	return k.Increment > 0 && k.Max == math.MaxInt64 || k.Increment < 0 && k.Min == math.MinInt64
}

// WideningSQL returns the statements that extend the key to 64 bits, or none if it has them already. A chosen limit stays.
func (k Key) WideningSQL() (statements []string) {
	for _, c := range k.Columns {
		statements = append(statements, fmt.Sprintf("ALTER TABLE %s ALTER %s TYPE bigint", c.Table, c.Name))
	}
	if k.sequenceUsage() < keyThreshold || k.isWide() || k.hasChosenLimit() {
		return statements
	}
	bound := "MAXVALUE"
	if k.Increment < 0 {
		bound = "MINVALUE"
	}
	return append(statements, fmt.Sprintf("ALTER SEQUENCE %s AS bigint NO %s", k.Sequence, bound))
}

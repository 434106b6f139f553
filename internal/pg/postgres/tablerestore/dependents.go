package tablerestore

import (
	"context"
	"strings"
)

// dependent is a part of another table that DROP TABLE ... CASCADE has removed. pg_dump has no entry of its own for it.
type dependent struct {
	Catalog, OID uint32
	Column       int32
	Object, SQL  string
}

// dependentsSQL finds the defaults, checks and columns of other tables that depend on the objects $2, $3 or on their row types.
const dependentsSQL = withTree + `, lost(catalog, id) AS (
	SELECT * FROM unnest($2::oid[], $3::oid[])
	UNION SELECT 'pg_type'::regclass, unnest(ARRAY[oid, typarray]) FROM pg_type WHERE typrelid = ANY ($3))
SELECT DISTINCT d.classid, d.objid, d.objsubid, pg_describe_object(d.classid, d.objid, d.objsubid), CASE
	WHEN f.oid IS NOT NULL AND a.attgenerated = '' THEN
		format('ALTER TABLE ONLY %s ALTER %I SET DEFAULT %s;', adrelid::regclass, a.attname, pg_get_expr(adbin, adrelid))
	WHEN k.oid IS NOT NULL THEN format('ALTER TABLE %s ADD CONSTRAINT %I %s;', conrelid::regclass, conname, pg_get_constraintdef(k.oid))
	ELSE '' END
FROM pg_depend d JOIN lost ON (refclassid, refobjid) = (catalog, id) AND deptype = 'n'
LEFT JOIN pg_attrdef f ON (f.tableoid, f.oid) = (d.classid, d.objid) LEFT JOIN pg_attribute a ON (attrelid, attnum) = (adrelid, adnum)
LEFT JOIN pg_constraint k ON (k.tableoid, k.oid) = (d.classid, d.objid) AND contype = 'c' AND conrelid <> 0 AND conislocal
WHERE coalesce(adrelid, conrelid, CASE WHEN d.classid = 'pg_class'::regclass AND d.objsubid > 0 THEN d.objid END) NOT IN (TABLE tree)
ORDER BY 4`

// findDependents lists the dependents that the live database lacks. It must run outside a transaction.
func (j *job) findDependents(ctx context.Context, leftOut []entry) (missing []dependent, err error) {
	var catalogs, oids []uint32
	listed := map[address]bool{}
	for _, e := range leftOut {
		listed[e.address] = true
	}
	for _, set := range []map[address]bool{j.parts, listed} {
		for a := range set {
			catalogs = append(catalogs, a.Catalog)
			oids = append(oids, a.OID)
		}
	}
	all, err := query[dependent](ctx, j.source, dependentsSQL, j.table.OID, catalogs, oids)
	for _, d := range all {
		a := address{d.Catalog, d.OID}
		if listed[a] {
			continue
		}
		gone, err := j.isColumnMissing(ctx, a, d.Column)
		if err != nil {
			return nil, err
		}
		if gone {
			missing = append(missing, d)
		}
	}
	return missing, err
}

// completeScript returns the statements that must follow the definitions of the objects that were left out.
func (j *job) completeScript(ctx context.Context, leftOut []entry) (string, error) {
	var sql strings.Builder
	for _, d := range j.dependents {
		reason := "depends on the table"
		if d.SQL == "" {
			reason += "; read its values with pgha restore --beside"
		} else {
			sql.WriteString(d.SQL + "\n")
		}
		j.result.LeftOut = append(j.result.LeftOut, Omitted{d.Object, reason})
	}
	for _, e := range leftOut { // in the order of their dependencies
		if e.Catalog != pgClass || !e.hasKind("MATERIALIZED VIEW") {
			continue
		}
		var refresh string
		err := j.source.QueryRow(ctx, `SELECT CASE WHEN relispopulated THEN format(E'REFRESH MATERIALIZED VIEW %s;\n', oid::regclass) ELSE '' END
			FROM pg_class WHERE oid = $1`, e.OID).Scan(&refresh)
		if err != nil {
			return "", err
		}
		sql.WriteString(refresh)
	}
	return sql.String(), nil
}

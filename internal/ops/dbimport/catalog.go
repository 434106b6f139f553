package dbimport

import (
	"context"
	"fmt"
	"slices"
)

const (
	thisDatabase = `(SELECT oid FROM pg_database WHERE datname = current_database())`

	// withRelations defines rel: the relations that users and extensions have created.
	withRelations = `WITH rel AS (SELECT c.*, c.oid::regclass::text AS name, e.extname, c.oid = ANY (e.extconfig) AS config
	FROM pg_class c LEFT JOIN pg_depend d ON d.classid = c.tableoid AND d.objid = c.oid AND d.deptype = 'e'
	LEFT JOIN pg_extension e ON e.oid = d.refobjid
	WHERE c.oid >= 16384 AND relpersistence <> 't' AND relnamespace::regnamespace::text !~ '^(pg_|information_schema$)') `

	// A subscriber without a key compares whole rows, which fails for types that have no equality.
	// PostgreSQL 18 refuses updates of a published table whose replica identity has a generated column.
	relationsSQL = withRelations + `SELECT name, convert_to(name, getdatabaseencoding()), relkind = 'r', coalesce(extname, ''),
	relkind = 'r' AND relpersistence = 'p' AND extname IS NULL AND (relreplident = 'f' OR i.indkey IS NOT NULL)
	AND NOT EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
		WHERE attrelid = rel.oid AND (relreplident = 'f' OR attnum = ANY (i.indkey)) AND (attgenerated <> ''
			OR (typcategory = 'G' OR typname ~ '^_?(json|xml)$')
			AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = rel.oid AND indisprimary AND indimmediate))),
	has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(rel.oid, 'SELECT'), row_security_active(rel.oid),
	pg_has_role(relowner, 'USAGE')
FROM rel LEFT JOIN pg_index i ON i.indexrelid = CASE WHEN relkind = 'r' THEN pg_get_replica_identity_index(rel.oid) END
WHERE relkind IN ('r', 'p', 'S') AND (extname IS NULL OR config) ORDER BY 1`

	// schemaSQL ignores the changes that VACUUM, REINDEX, TRUNCATE and REFRESH make in the catalog.
	schemaSQL = withRelations + `, part(id, definition) AS (
	SELECT oid, (oid, relowner, coalesce(relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner)),
		relpersistence, relreplident, relrowsecurity, relforcerowsecurity, relpartbound)::text FROM rel
	UNION ALL SELECT attrelid, (attnum, attname, atttypid, atttypmod, attnotnull, attidentity, attcollation, attacl)::text
		FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped
	UNION ALL SELECT adrelid, (adnum, adbin)::text FROM pg_attrdef
	UNION ALL SELECT indrelid, (indexrelid::regclass, indkey, indisunique, indisreplident)::text FROM pg_index WHERE indisvalid
	UNION ALL SELECT conrelid, (conname, contype, conkey, confrelid, confupdtype, confdeltype, conbin)::text FROM pg_constraint
	UNION ALL SELECT tgrelid, (tgname, tgfoid, tgtype, tgenabled, tgargs, tgqual)::text FROM pg_trigger WHERE NOT tgisinternal
	UNION ALL SELECT ev_class, ev_action::text FROM pg_rewrite WHERE oid >= 16384
	UNION ALL SELECT polrelid, p::text FROM pg_policy p
	UNION ALL SELECT inhrelid, i::text FROM pg_inherits i
	UNION ALL SELECT seqrelid, s::text FROM pg_sequence s
), space AS (SELECT * FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)'
), object(name, definition) AS (
	SELECT name, definition FROM rel JOIN part ON id = oid WHERE relkind NOT IN ('i', 'I') AND extname IS NULL
	UNION ALL SELECT oid::regprocedure::text, p::text FROM pg_proc p WHERE pronamespace IN (SELECT oid FROM space)
	UNION ALL SELECT oid::regtype::text, (t, ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
		ARRAY(SELECT oid FROM pg_constraint WHERE contypid = t.oid ORDER BY 1))::text
		FROM pg_type t WHERE typtype IN ('d', 'e', 'r') AND typnamespace IN (SELECT oid FROM space)
	UNION ALL SELECT 'schema ' || nspname, s::text FROM space s
	UNION ALL SELECT 'extension ' || extname, extversion FROM pg_extension
	UNION ALL SELECT 'default privileges', a::text FROM pg_default_acl a)
SELECT coalesce(json_object_agg(name, hash), '{}') FROM (
	SELECT name, sum(hashtextextended(definition COLLATE "C", 0))::text AS hash FROM object GROUP BY 1) hashes`
)

// relation is a table or sequence of the source.
type relation struct {
	Name       string // qualified and quoted
	Pattern    []byte // Name in the database's encoding, for pg_dump
	HasRows    bool
	Extension  string
	Replicable bool
	Readable   bool
	Filtered   bool // by row-level security
	Owned      bool
}

func (j *job) relations(ctx context.Context) ([]relation, error) {
	return structs[relation](ctx, j.src, relationsSQL)
}

func (r relation) userTable() bool { return r.HasRows && r.Extension == "" }

func (j *job) replicated(r relation) bool { return r.Replicable && !j.Offline }

func (j *job) dumped(r relation) bool { return r.userTable() && !j.replicated(r) }

func (j *job) leftOut(r relation) bool {
	return r.Extension != "" && (!r.Readable || r.Filtered || slices.Contains(j.Skipped, r.Extension))
}

func namesOf(all []relation, keep func(relation) bool) (names []string) {
	for _, r := range all {
		if keep(r) {
			names = append(names, r.Name)
		}
	}
	return names
}

// differences returns the keys whose values differ. No value is empty.
func differences(before, after map[string]string) (names []string) {
	for _, m := range []map[string]string{before, after} {
		for name := range m {
			if before[name] != after[name] {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (j *job) checkSchema(ctx context.Context) error {
	now, err := value[map[string]string](ctx, j.src, schemaSQL)
	if err != nil {
		return fmt.Errorf("read the source's schema: %w", err)
	}
	if changed := differences(j.Schema, now); len(changed) > 0 {
		return refuse("the source's schema changed during the import (%s): run pgha import abort and start again. "+
			"Undoing the change helps only if no row of a changed table was written meanwhile",
			list(changed))
	}
	return j.checkRewrites(ctx)
}

// storage reveals ALTER COLUMN TYPE, which can keep the definition and change values without replicating them.
// That statement changes both fields. TRUNCATE changes only File, as does VACUUM FULL unless a column was added with a default.
type storage struct {
	File    int64 `json:"file"`
	Columns int64 `json:"columns"`
}

const storageSQL = withRelations + `SELECT coalesce(json_object_agg(name, json_build_object('file', relfilenode::bigint, 'columns',
	(SELECT sum(xmin::text::bigint) FROM pg_attribute WHERE attrelid = rel.oid AND NOT attisdropped))), '{}')
FROM rel WHERE relkind = 'r' AND extname IS NULL`

func (j *job) checkRewrites(ctx context.Context) error {
	now, err := value[map[string]storage](ctx, j.src, storageSQL)
	if err != nil {
		return fmt.Errorf("read the source's schema: %w", err)
	}
	all, err := j.relations(ctx)
	rewritten := namesOf(all, func(r relation) bool {
		return j.replicated(r) && now[r.Name].File != j.Storage[r.Name].File && now[r.Name].Columns != j.Storage[r.Name].Columns
	})
	if len(rewritten) > 0 {
		return refuse("the source has rewritten %s, so the copy may have outdated values: run pgha import abort and start again", list(rewritten))
	}
	return err
}

package tablerestore

import (
	"context"
	"slices"

	"pgha/internal/base/asowner"
)

// ownership is the owner of an object on the recovered server, and the privileges that its creation needs.
type ownership struct {
	Owner, Object string // Object is its kind and name, as in ALTER
	Schema        string
	References    string // the table that a foreign key references
}

// pg_shdepend has no row for the objects of the bootstrap superuser, whose OID is 10. Object is empty unless the object is a
// part that can have another owner than its table.
const ownershipSQL = `SELECT coalesce((SELECT refobjid FROM pg_shdepend WHERE classid = $1 AND objid = $2 AND deptype = 'o'
		AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())), 10)::regrole::text,
	CASE WHEN o.type IN ('table', 'foreign table', 'statistics object') THEN replace(o.type, ' object', '') || ' ' || o.identity ELSE '' END,
	coalesce(o.schema, ''),
	coalesce((SELECT nullif(confrelid, 0)::regclass::text FROM pg_constraint WHERE tableoid = $1 AND oid = $2), '')
FROM pg_identify_object($1, $2, 0) o`

// readOwners records the ownership of the entries that are objects.
func (j *job) readOwners(ctx context.Context, entries []entry) error {
	j.owners = map[address]ownership{}
	for _, e := range entries {
		if e.Catalog == 0 {
			continue
		}
		found, err := query[ownership](ctx, j.source, ownershipSQL, e.Catalog, e.OID)
		if err != nil {
			return err
		}
		j.owners[e.address] = found[0]
	}
	return nil
}

// creator returns the role that creates an entry, or "" for the superuser's own session: those statements evaluate no expression.
// The table's owner creates all its parts, because attaching a partition takes the owner of both tables.
func (j *job) creator(e entry) string {
	switch {
	case e.isAnnotation() || e.hasKind("SCHEMA", "EXTENSION"):
		return ""
	case e.Catalog == 0 || j.parts[e.address]:
		return j.table.Owner
	}
	return j.owners[e.address].Owner
}

// create runs the entries' statements in the live database, each as its creator.
func (j *job) create(ctx context.Context, entries []entry, options ...string) error {
	for len(entries) > 0 {
		role := j.creator(entries[0])
		n := slices.IndexFunc(entries, func(e entry) bool { return j.creator(e) != role })
		if n < 0 {
			n = len(entries)
		}
		if err := j.createAs(ctx, role, entries[:n], options); err != nil {
			return err
		}
		entries = entries[n:]
	}
	return nil
}

func (j *job) createAs(ctx context.Context, role string, entries []entry, options []string) error {
	if role != "" {
		options = append(slices.Clone(options), "--no-owner")
	}
	sql, err := j.statements(ctx, entries, options...)
	if err != nil {
		return err
	}
	if role == "" { // the script empties the search path, which puts the users' temporary types first
		return j.exec(ctx, sql+"SET search_path = pg_catalog, pg_temp")
	}
	return j.withAccess(ctx, role, entries, func() error { return j.runner.Exec(ctx, role, sql) })
}

// lackingSQL lists the privileges that the role $1 lacks to create objects in the schemas $2 and to reference the tables $3.
const lackingSQL = `SELECT p || ' ON SCHEMA ' || s FROM unnest($2::text[]) s, unnest(ARRAY['USAGE', 'CREATE']) p
	WHERE NOT has_schema_privilege($1::text::regrole, to_regnamespace(s), p)
UNION SELECT 'USAGE ON SCHEMA ' || relnamespace::regnamespace FROM unnest($3::text[]) t JOIN pg_class c ON c.oid = to_regclass(t)
	WHERE NOT has_schema_privilege($1::text::regrole, relnamespace, 'USAGE')
UNION SELECT 'REFERENCES ON ' || t FROM unnest($3::text[]) t WHERE NOT has_table_privilege($1::text::regrole, to_regclass(t), 'REFERENCES')`

// withAccess lends role the privileges for the entries: an administrator may have created the objects and handed them over.
func (j *job) withAccess(ctx context.Context, role string, entries []entry, do func() error) error {
	var schemas, referenced []string
	for _, e := range entries {
		o := j.owners[e.address]
		schemas = append(schemas, o.Schema)
		referenced = append(referenced, o.References)
	}
	isEmpty := func(name string) bool { return name == "" }
	referenced = slices.DeleteFunc(referenced, isEmpty)
	lacking, err := query[struct{ Privilege string }](ctx, j.live, lackingSQL, role, slices.DeleteFunc(schemas, isEmpty), referenced)
	if err != nil {
		return err
	}
	var loan asowner.Loan
	for _, l := range lacking {
		loan.AddPrivilege(l.Privilege, role)
	}
	// The validation of a foreign key must see all rows of both tables.
	var filtered bool
	err = j.live.QueryRow(ctx, `SELECT NOT rolbypassrls AND NOT rolsuper AND EXISTS (
		SELECT FROM unnest($2::text[]) t JOIN pg_class c ON c.oid = to_regclass(t) WHERE relrowsecurity)
		FROM pg_roles WHERE oid = $1::text::regrole`, role, slices.Concat(referenced, j.relations)).Scan(&filtered)
	if err != nil {
		return err
	}
	if filtered && len(referenced) > 0 {
		loan.AddBypassRLS(role)
	}
	return j.runner.With(ctx, loan, do)
}

// handOver gives the parts that had another owner than the table back to that owner.
func (j *job) handOver(ctx context.Context, created []entry) error {
	for _, e := range created {
		o := j.owners[e.address]
		if !j.parts[e.address] || o.Object == "" || o.Owner == j.table.Owner {
			continue
		}
		if err := j.exec(ctx, "ALTER "+o.Object+" OWNER TO "+o.Owner); err != nil {
			return err
		}
	}
	return nil
}

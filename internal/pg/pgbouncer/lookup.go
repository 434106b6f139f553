package pgbouncer

import (
	"context"
	"slices"
)

const (
	// AuthDatabase is where a PgBouncer with auth_dbname looks up all passwords.
	AuthDatabase = "postgres"
	// authAlias is PgBouncer's name for its own connections to AuthDatabase.
	authAlias = "pgha_pooler"
)

// Lookup is a function in PostgreSQL that returns a login role's password verifier.
type Lookup struct{ schema, name string }

var (
	// CurrentLookup is in a schema whose prefix is reserved, so that pg_dump omits it and no user can create it.
	CurrentLookup = Lookup{"pg_pgha", "verifier"}
	// FormerLookup is what pgha 0.4 and earlier install and call in each database.
	FormerLookup = Lookup{formerSchema, "login"}
)

func (l Lookup) function() string  { return l.schema + "." + l.name }
func (l Lookup) signature() string { return l.function() + "(pg_catalog.text)" }

// AuthQuery returns PgBouncer's auth_query.
func (l Lookup) AuthQuery() string { return "SELECT name, verifier FROM " + l.function() + "($1)" }

// ReadySQL checks that the lookup works. It must run as [AuthUser].
func (l Lookup) ReadySQL() string { return "SELECT pg_catalog.count(*) FROM " + l.function() + "('')" }

// awaitSQL delays a new connection of [AuthUser] for up to 30 s, until the primary has installed the function. A client then waits
// instead of failing in a copy of template0, or after pg_upgrade. COMMIT renews the snapshot at any isolation level.
// The database's owner controls the search path, so every operator is qualified. PgBouncer sends at most 500 bytes.
func (l Lookup) awaitSQL() string {
	return "DO $$BEGIN IF session_user OPERATOR(pg_catalog.=) '" + AuthUser + "' THEN FOR i IN 1..600 LOOP " +
		"EXIT WHEN EXISTS (SELECT FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) '" + l.name + "' " +
		"AND pronamespace OPERATOR(pg_catalog.=) pg_catalog.to_regnamespace('" + l.schema + "')); " +
		"PERFORM pg_catalog.pg_sleep(0.05); COMMIT; END LOOP; END IF; END$$"
}

// Needs is what a PgBouncer requires besides [CurrentLookup] in [AuthDatabase].
type Needs struct {
	Former       bool `json:"former"`        // FormerLookup in each database
	EachDatabase bool `json:"each_database"` // CurrentLookup in each database
}

// Needs returns the needs of the configuration in effect. With [FormerLookup], they include those after the change to [CurrentLookup].
func (c Console) Needs(ctx context.Context) (Needs, error) {
	settings, err := c.query(ctx, "SHOW CONFIG")
	if err != nil {
		return Needs{}, err
	}
	if slices.ContainsFunc(settings, func(row map[string]string) bool { return row["value"] == FormerLookup.AuthQuery() }) {
		version, err := c.Version(ctx)
		return Needs{Former: true, EachDatabase: !HasAuthDatabase(version)}, err
	}
	databases, err := c.query(ctx, "SHOW DATABASES")
	isAlias := func(row map[string]string) bool { return row["name"] == authAlias && row["database"] == AuthDatabase }
	return Needs{EachDatabase: !slices.ContainsFunc(databases, isAlias)}, err
}

package settings

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/pg/pgbouncer"
)

// oldestPooler is the PgBouncer of Debian 12, the oldest that a supported system has.
const oldestPooler = "1.18"

// warnOfTransactionPooling adds what applications must change if the plan turns transaction pooling on.
func (m *Manager) warnOfTransactionPooling(ctx context.Context, p *plan) {
	if p.next.Pooler != string(pgbouncer.Transaction) || p.before.Pooler == p.next.Pooler {
		return
	}
	results := programs.PoolerVersionTask.RunOnAll(ctx, m.Node, node.None{})
	var versions []string
	for _, name := range slices.Sorted(maps.Keys(results)) {
		versions = append(versions, results[name].Value) // empty if the node is down, or runs a pgha without this task
	}
	p.Warnings = append(p.Warnings, TransactionPoolingNotes(versions...)...)
}

// TransactionPoolingNotes returns what applications must change for pooler=transaction, given each data node's PgBouncer version.
// An empty version is unknown.
func TransactionPoolingNotes(versions ...string) (notes []string) {
	if slices.Contains(versions, "") {
		notes = append(notes, "the version of PgBouncer is unknown on a data node, so these notes assume "+oldestPooler)
	}
	// lacking returns a version without a feature, or "".
	lacking := func(has func(string) bool) string {
		for _, version := range versions {
			if !has(version) {
				return cmp.Or(version, oldestPooler)
			}
		}
		return ""
	}
	if version := lacking(pgbouncer.TracksIntervalStyle); version != "" {
		notes = append(notes, fmt.Sprintf("Rails reads intervals as nil and stores NULL, without an error, because PgBouncer %s "+
			"loses its IntervalStyle: first run ALTER ROLE app SET intervalstyle = iso_8601", version))
	}
	if version := lacking(pgbouncer.TracksPreparedStatements); version != "" {
		notes = append(notes, fmt.Sprintf("prepared statements fail with PgBouncer %s: turn them off in JDBC, pgx, psycopg 3, asyncpg "+
			"and Rails, which use them by default", version))
	} else {
		notes = append(notes, "a driver's prepared statements work, unless it sends PREPARE or DEALLOCATE as SQL")
	}
	return append(notes,
		"Django's server-side cursors fail: set DISABLE_SERVER_SIDE_CURSORS",
		"a setting made with SET, also by a framework, is lost after its transaction, without an error: use SET LOCAL or ALTER ROLE",
		"pg_dump can write an incomplete dump, and migration tools lose their locks: "+
			"connect them to the direct port (pgha config set direct_port=5434)",
		"with the pooler on, pgha db url --client NAME prints the settings for each driver; see also pgha help pooler")
}

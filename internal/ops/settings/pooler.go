package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
)

// oldestPooler is the PgBouncer of Debian 12, the oldest that a supported system has.
const oldestPooler = "1.18"

// warnOfTransactionPooling adds what applications must change if the plan turns transaction pooling on.
func (m *Manager) warnOfTransactionPooling(ctx context.Context, p *plan) {
	if p.next.Pooler != string(pgbouncer.Transaction) || p.before.Pooler == p.next.Pooler {
		return
	}
	results := programs.PoolerVersionTask.RunOnAll(ctx, m.n, node.None{})
	var versions []string
	for _, name := range slices.Sorted(maps.Keys(results)) {
		versions = append(versions, results[name].Value) // empty if the node is down, or runs a pgha without this task
	}
	p.Warnings = append(p.Warnings, TransactionPoolingNotes(versions...)...)
}

// PoolResetWarnings states the risk of pool_reset=off when it is set, and again when it takes effect.
func PoolResetWarnings(before, next cluster.Settings) []string {
	startsPooling := next.Pooler == string(pgbouncer.Transaction) && before.Pooler != next.Pooler
	if !next.NoPoolReset || before.NoPoolReset && !startsPooling {
		return nil
	}
	return []string{"with pool_reset=off and pooler=transaction, clients of the same user and database inherit each other's settings, " +
		"roles, temporary tables and advisory locks. One SET without LOCAL can show a tenant's rows to another, and one pg_dump " +
		"empties the search_path of other clients. Use it only if no client keeps session state. " +
		"A migration can also break the prepared statements of new clients: pgha help pooler"}
}

// reservedConnections are left for superusers, pgha and the pooler's password lookups.
const reservedConnections = 15

// checkPoolSize compares the pools of one user with max_connections, whichever of them changes. The default size only gets a warning,
// because earlier versions accepted it with any limit.
func (m *Manager) checkPoolSize(ctx context.Context, p *plan) error {
	w := m.n.World()
	keys := []string{"pool_size", "pooler", config.ParameterPrefix + "max_connections"}
	if p.next.PoolSize == 0 && p.next.Pooler != string(pgbouncer.Transaction) ||
		!slices.ContainsFunc(p.Diff, func(d config.Diff) bool { return slices.Contains(keys, strings.ToLower(d.Key)) }) {
		return nil
	}
	w.Settings = p.next
	cfg := m.programs.PatroniConfig(w)
	shared, _ := patroni.SharedParameters(patroni.PatchedDynamic(w.View.Config, cfg), cfg)
	size, nodes := cmp.Or(p.next.PoolSize, cluster.DefaultPoolSize), len(m.n.DataNodes())
	needed := size*nodes + reservedConnections
	tooLow := func(limit string) bool {
		n, err := strconv.Atoi(limit)
		return err == nil && n < needed
	}
	demand := fmt.Sprintf("pool_size=%d on %d data nodes needs %d connections, including %d for pgha",
		size, nodes, needed, reservedConnections)
	if limit := shared["max_connections"]; tooLow(limit) {
		text := fmt.Sprintf("%s, but max_connections is %s: lower pool_size, or set postgresql.max_connections=%d or more",
			demand, limit, needed)
		if p.next.PoolSize != 0 {
			return errors.New(text)
		}
		p.Warnings = append(p.Warnings, text)
		return nil
	}
	for _, s := range m.nodeStates(ctx) {
		if row, _ := s.Parameter("max_connections"); s.Primary && tooLow(row.Setting) {
			p.Warnings = append(p.Warnings, demand+", but PostgreSQL allows "+row.Setting+" until it restarts")
		}
	}
	return nil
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
		notes = append(notes, "the prepared statements of Rails and psycopg 3 fail, as with any client that sends PREPARE or DEALLOCATE "+
			"as SQL: turn them off. Those of JDBC, pgx and asyncpg work")
	}
	return append(notes,
		"queries with parameters fail with Go's lib/pq, which Gitea and Miniflux use, unless its URL has binary_parameters=yes",
		"Django's server-side cursors fail: set DISABLE_SERVER_SIDE_CURSORS",
		"a setting made with SET, also by a framework, is lost after its transaction, without an error: use SET LOCAL or ALTER ROLE",
		"pg_dump can write an incomplete dump, and migration tools lose their locks: "+
			"connect them to the direct port (pgha config set direct_port=5434)",
		"first move each packaged application to the direct port too, unless its manual supports transaction pooling: "+
			"pgha db url --client installer DATABASE",
		"with the pooler on, pgha db url --client NAME prints the settings for each driver; see also pgha help pooler")
}

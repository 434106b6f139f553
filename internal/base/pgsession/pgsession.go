// Package pgsession defines the database sessions of pgha and of the programs that it runs.
// Defaults for applications, whether set for the cluster, a database or a role, must not change their outcome.
package pgsession

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

type trait int

const (
	// timeout can end a session before its first SET, so it belongs in the startup packet.
	timeout trait = 1 << iota
	// dialect changes the meaning of the application's functions.
	dialect
	// pghaOnly is not passed to other programs.
	pghaOnly
	// privileged can be set only by a superuser.
	privileged
)

type setting struct {
	name, value string
	traits      trait
}

func (s setting) is(t trait) bool { return s.traits&t != 0 }
func (s setting) sql() string     { return "SET " + s.name + " = '" + s.value + "';" }

// settings defines a session on this major version of PostgreSQL; 0 gives the settings that all versions know.
// Memory, planner costs, logging, locale and time zone remain the operator's choice.
func settings(major int) []setting {
	var all []setting
	if major >= 17 {
		all = append(all, setting{"transaction_timeout", "0", timeout})
	}
	return append(all, []setting{
		{"statement_timeout", "0", timeout},
		{"lock_timeout", "0", timeout},
		{"idle_session_timeout", "0", timeout},
		{"idle_in_transaction_session_timeout", "0", timeout},
		{"role", "none", 0},
		{"default_transaction_isolation", "read committed", 0}, // a standby refuses serializable
		{"default_transaction_read_only", "off", 0},
		{"default_transaction_deferrable", "off", 0},
		{"default_tablespace", "", 0},
		{"default_table_access_method", "heap", 0},
		{"exit_on_error", "off", 0},
		{"client_min_messages", "notice", 0},
		{"gin_fuzzy_search_limit", "0", 0},
		{"standard_conforming_strings", "on", dialect},
		{"array_nulls", "on", dialect},
		{"transform_null_equals", "off", dialect},
		{"quote_all_identifiers", "off", dialect},
		{"datestyle", "ISO", dialect},
		{"intervalstyle", "postgres", dialect},
		{"bytea_output", "hex", dialect},
		{"extra_float_digits", "1", dialect},
		// The other programs secure their own path, and vacuumdb resets it for the functions in indexes.
		{"search_path", "pg_catalog", dialect | pghaOnly},
		// Patroni reads the cluster's value from its session, and pg_upgrade chooses its own.
		{"synchronous_commit", "on", pghaOnly},
		{"jit", "off", pghaOnly},
		{"temp_file_limit", "-1", pghaOnly | privileged},
		// Keeps polling and password verifiers out of the query statistics. Without the library, the setting has no effect.
		{"pg_stat_statements.track", "none", pghaOnly | privileged},
	}...)
}

// Options returns PGOPTIONS for a program that connects to this major version of PostgreSQL or a later one.
func Options(major int) string { return optionsWithout(major, pghaOnly) }

// OptionsInDialect is like [Options] for a program that loads rows: see [ExecInDialect].
func OptionsInDialect(major int) string { return optionsWithout(major, pghaOnly|dialect) }

func optionsWithout(major int, omitted trait) string {
	var options []string
	for _, s := range settings(major) {
		if !s.is(omitted) {
			options = append(options, "-c "+s.name+"="+strings.ReplaceAll(s.value, " ", `\ `))
		}
	}
	return strings.Join(options, " ")
}

// Script returns the SET statements for a superuser's session, as in single-user mode or after foreign code has run.
func Script() string {
	var sql strings.Builder
	for _, s := range settings(0) {
		sql.WriteString(s.sql())
	}
	return sql.String()
}

// Apply configures one of pgha's own sessions, whose address and user c already has. Values in c.RuntimeParams take precedence.
func Apply(c *pgx.ConnConfig) *pgx.ConnConfig {
	// The name protects the session from pgha top --terminate.
	c.RuntimeParams["application_name"] = cmp.Or(c.RuntimeParams["application_name"], "pgha internal")
	for _, s := range settings(0) {
		// The role decides whether the server reports a superuser at startup.
		if _, chosen := c.RuntimeParams[s.name]; !chosen && (s.is(timeout) || s.name == "role") {
			c.RuntimeParams[s.name] = s.value
		}
	}
	_, triggersChosen := c.RuntimeParams[eventTriggers]
	if !triggersChosen && c.User == superuser {
		SkipLoginTriggers(c, LocalMajor(c.Host, c.Port))
	}
	// Unlike the startup packet, SET keeps the configured value available for RESET and [Configured].
	c.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		var sql strings.Builder
		all := settings(parseMajor(conn.ParameterStatus("server_version")))
		if encoding := conn.ParameterStatus("server_encoding"); encoding != conn.ParameterStatus("client_encoding") {
			all = append(all, setting{name: "client_encoding", value: encoding})
		}
		for _, s := range all {
			if _, chosen := c.RuntimeParams[s.name]; !chosen && (!s.is(privileged) || conn.ParameterStatus("is_superuser") == "on") {
				sql.WriteString(s.sql())
			}
		}
		if err := conn.Exec(ctx, sql.String()).Close(); err != nil {
			return fmt.Errorf("prepare session: %w", err)
		}
		if triggersChosen || c.RuntimeParams[eventTriggers] == "" {
			return nil
		}
		// The query needs its own transaction: the one above may be serializable, which a standby refuses.
		if err := conn.Exec(ctx, restoreEventTriggersSQL).Close(); err != nil {
			return fmt.Errorf("restore %s: %w", eventTriggers, err)
		}
		return nil
	}
	return c
}

// parseMajor reads a version such as "17.2 (Debian)" or "18beta1". It returns 0 if there is no number.
func parseMajor(version string) int {
	major, _ := strconv.Atoi(strings.TrimSuffix(version, strings.TrimLeft(version, "0123456789")))
	return major
}

// Configured replaces pg_settings in a FROM clause, and shows the values that the session would have without [Apply].
// The timeouts also need [RevealTimeouts]. The condition runs once before the scan and undoes every SET until the
// transaction ends, so do not use Configured in a transaction block.
const Configured = `(SELECT * FROM pg_catalog.pg_settings WHERE 0 <= (
	SELECT pg_catalog.count(pg_catalog.set_config(name, NULL, true)) FROM pg_catalog.pg_settings
	WHERE source = 'session' AND name NOT IN ('client_encoding', 'event_triggers'))) AS configured`

// RevealTimeouts disables the timeouts by SET, so that [Configured] can show them. Call it after [Apply].
func RevealTimeouts(c *pgx.ConnConfig) *pgx.ConnConfig {
	for _, s := range settings(0) {
		if s.is(timeout) {
			delete(c.RuntimeParams, s.name)
		}
	}
	return c
}

// ExecInDialect runs a statement that calls the application's functions, such as REINDEX, with the search path and
// the formats that those functions expect. Other values could put wrong entries into an index.
func ExecInDialect(ctx context.Context, conn *pgx.Conn, sql string) error {
	var reset, restore strings.Builder
	for _, s := range settings(0) {
		if s.is(dialect) {
			reset.WriteString("RESET " + s.name + ";")
			restore.WriteString(s.sql())
		}
	}
	err := conn.PgConn().Exec(ctx, reset.String()).Close()
	if err == nil {
		err = conn.PgConn().Exec(ctx, sql).Close()
	}
	if conn.IsClosed() {
		return err
	}
	return cmp.Or(err, conn.PgConn().Exec(ctx, restore.String()).Close())
}

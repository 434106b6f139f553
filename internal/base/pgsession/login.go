package pgsession

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/fsx"
)

// An application's login trigger can fail, as one that writes does on every standby. Only a parameter in the startup packet skips it.
// The server refuses that parameter from other users than superusers, and before the version that has login triggers.
const (
	eventTriggers          = "event_triggers"
	firstWithLoginTriggers = 17
	superuser              = "postgres"
)

// restoreEventTriggersSQL gives a session the cluster's value after the login, so that DDL triggers see pgha's changes.
// RESET would return to the value of the startup packet.
const restoreEventTriggersSQL = `SELECT pg_catalog.set_config('event_triggers', coalesce((SELECT setting FROM pg_catalog.pg_file_settings
	WHERE pg_catalog.lower(name) = 'event_triggers' AND applied ORDER BY seqno DESC LIMIT 1), 'on'), false);`

// SuperuserOptions is like [Options] for a program that logs in only as a superuser. Its sessions fire no event triggers.
func SuperuserOptions(major int) string {
	if major < firstWithLoginTriggers {
		return Options(major)
	}
	return Options(major) + " -c " + eventTriggers + "=off"
}

// SkipLoginTriggers makes the superuser's session on this major version skip login triggers. Call it after [Apply], which does
// this itself for a Unix socket.
func SkipLoginTriggers(c *pgx.ConnConfig, major int) *pgx.ConnConfig {
	if c.User == superuser && major >= firstWithLoginTriggers {
		c.RuntimeParams[eventTriggers] = "off"
	}
	return c
}

// ConnectPeer connects to another node with [SkipLoginTriggers]. major is this node's version: during a major upgrade or its
// rollback, the other node may have an older one.
func ConnectPeer(ctx context.Context, server string, c *pgx.ConnConfig, major int) (*pgx.Conn, error) {
	const undefinedObject = "42704"
	conn, err := Connect(ctx, server, SkipLoginTriggers(c, major))
	if pg, refused := errors.AsType[*pgconn.PgError](err); refused && pg.Code == undefinedObject {
		delete(c.RuntimeParams, eventTriggers)
		return Connect(ctx, server, c)
	}
	return conn, err
}

// LocalMajor returns the major version of the server behind a Unix socket without connecting to it, or 0 if there is none.
func LocalMajor(socketDir string, port uint16) int {
	if !filepath.IsAbs(socketDir) {
		return 0
	}
	const dataDirLine = 1
	lock, err := fsx.ReadFile(filepath.Join(socketDir, fmt.Sprintf(".s.PGSQL.%d.lock", port)))
	lines := strings.Split(string(lock), "\n")
	if err != nil || len(lines) <= dataDirLine {
		return 0
	}
	version, err := fsx.ReadFile(filepath.Join(lines[dataDirLine], "PG_VERSION"))
	if err != nil {
		return 0
	}
	return parseMajor(string(version))
}

// ExemptFromLoginTriggers gives those of the roles that exist a default that skips login triggers, because they may not ask for that
// themselves. conn is a superuser's session on the primary.
func ExemptFromLoginTriggers(ctx context.Context, conn *pgx.Conn, roles ...string) error {
	if parseMajor(conn.PgConn().ParameterStatus("server_version")) < firstWithLoginTriggers {
		return nil
	}
	var script string
	err := conn.QueryRow(ctx, `SELECT coalesce(string_agg(format('ALTER ROLE %I SET event_triggers = off', rolname), ';'), '')
		FROM pg_roles WHERE rolname = ANY ($1) AND ('event_triggers=off' = ANY (rolconfig)) IS NOT TRUE`, roles).Scan(&script)
	if err == nil && script != "" {
		_, err = conn.Exec(ctx, "SET LOCAL synchronous_commit = local;"+script) // do not wait for an unreachable standby
	}
	if err != nil {
		return fmt.Errorf("exempt pgha's roles from login triggers: %w", err)
	}
	return nil
}

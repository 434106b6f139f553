package pgbouncer

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"text/template"

	"pgha/assets"
)

// Mode is the pool mode: how long a client holds a server connection.
type Mode string

// The pool modes.
const (
	Transaction Mode = "transaction"
	Session     Mode = "session"
)

const (
	// consoleUser is pgha's user on the admin console.
	consoleUser = "pgha_console"
	// serverLifetime is the age in seconds at which a server connection is replaced.
	serverLifetime = 3600
	// ciphers applies to TLS 1.2 only.
	ciphers = "ECDHE+AESGCM:ECDHE+CHACHA20"

	defaultMaxClients = 2000
)

// ResetQuery does the work of DISCARD ALL, but keeps the cached plans of functions and foreign keys. PgBouncer sends at most 500 bytes.
// From 1.22 on, it notices DEALLOCATE ALL and prepares statements again. DISCARD ALL alone is unsafe in 1.18 to 1.25:
//
//   - PgBouncer reuses a connection whose reset has failed. So an error ends the session, and the client's timeout does not apply.
//   - PgBouncer mistakes a notification that arrives during the reset for its end, and would then give each client the result of the
//     previous client's query. So UNLISTEN is not enough: the cast fails for any channel, which ends a session that listens.
//
// Planning the SELECT is the largest cost, so it has neither FROM nor a subquery. It must not wait for a deferrable snapshot.
const ResetQuery = "SET exit_on_error = on; SET statement_timeout = 0; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; " +
	"CLOSE ALL; SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; " +
	"SELECT pg_catalog.concat('LISTEN ends a pooled session: ', pg_catalog.pg_listening_channels())::int " +
	"WHERE pg_catalog.pg_advisory_unlock_all() IS NOT NULL; " +
	"DEALLOCATE ALL; DISCARD TEMP; DISCARD SEQUENCES; RESET ALL"

// Config is the input of [Render].
type Config struct {
	Self string // the node's name
	// Version is that of the PgBouncer that reads the file, which refuses settings that it does not know.
	Version string
	// StartedWithoutTracking is set while a process runs that does not track extra_float_digits, which a reload cannot change.
	// Others get no ignore_startup_parameters: with it, a client can hang PgBouncer 1.20 to 1.26.0 (CVE-2026-107349).
	StartedWithoutTracking bool
	Audit                  bool // log every login
	Mode                   Mode
	// Port is both the listen port on 127.0.0.2 and the port to the primary on 127.0.0.1.
	Port uint16
	// PoolSize is the number of server connections per user and database. It is ignored with [Session], where each client needs a
	// connection and PostgreSQL sets the limit.
	PoolSize int
	Clients  int // client limit; default 2000
	// NoReset omits the reset after each transaction. With [Session], a connection is still reset when its client leaves.
	NoReset bool
	Lookup  Lookup // default CurrentLookup
	// KeepIdleSeconds is how long a peer may be silent before it gets TCP keepalives; 0 is the system's default.
	KeepIdleSeconds int

	// Bundle is a PEM file with key, certificate and CA, used towards both clients and PostgreSQL.
	Bundle string
	CAFile string
	// ClientBundle, if set, replaces Bundle towards clients.
	ClientBundle  string
	ServerSSLMode string // default verify-full
	// SocketDir holds the console socket and must be private to PgBouncer's user.
	SocketDir string
	// HBAFile and UsersFile hold the output of [HBA] and [Users].
	HBAFile, UsersFile string

	// Peers are the names of the data nodes; empty unless [HasPeering]. PgBouncer sends cancel requests
	// for their sessions to the socket for Port in RelayDir.
	Peers    []string
	RelayDir string
}

// These patterns reject characters that would need quoting in PgBouncer's file.
var (
	pathPattern = regexp.MustCompile(`^/[A-Za-z0-9._/+@-]+$`)
	namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
)

func (c Config) validate() error {
	var errs []error
	addErr := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !namePattern.MatchString(c.Self) {
		addErr("local node name %q must be letters, digits, '-', '_' and '.'", c.Self)
	}
	if c.Mode != Transaction && c.Mode != Session {
		addErr("mode %q is neither %s nor %s", c.Mode, Transaction, Session)
	}
	if c.Port == 0 || c.PoolSize < 1 || c.Clients < 0 {
		addErr("port %d, pool size %d and number of clients %d are not all valid", c.Port, c.PoolSize, c.Clients)
	}
	for _, p := range []struct{ label, path string }{
		{"certificate", c.Bundle}, {"CA file", c.CAFile}, {"console", c.SocketDir}, {"rules", c.HBAFile}, {"users", c.UsersFile},
	} {
		if !pathPattern.MatchString(p.path) {
			addErr("path of the %s must be absolute and without special characters, not %q", p.label, p.path)
		}
	}
	if len(c.Peers) > 0 && !pathPattern.MatchString(c.RelayDir) {
		addErr("path of the cancel relay must be absolute and without special characters, not %q", c.RelayDir)
	}
	return errors.Join(errs...)
}

// databaseEntry is a line of the section [databases], without the server's address.
type databaseEntry struct{ Name, Options string }

// databases sets auth_dbname in the entry and not globally, where it would outlast the reload of an older pgha's file.
func (c Config) databases() []databaseEntry {
	await := " connect_query='" + strings.ReplaceAll(c.Lookup.awaitSQL(), "'", "''") + "'"
	switch {
	case c.Lookup == FormerLookup:
		return []databaseEntry{{"*", ""}}
	case HasAuthDatabase(c.Version):
		return []databaseEntry{{authAlias, " dbname=" + AuthDatabase + await}, {"*", " auth_dbname=" + authAlias}}
	}
	return []databaseEntry{{"*", await}}
}

var parseTemplate = sync.OnceValues(func() (*template.Template, error) {
	return template.New("pgbouncer.ini.tmpl").ParseFS(assets.Templates, "pgbouncer.ini.tmpl")
})

// Render returns PgBouncer's configuration file. It holds no secret.
func Render(c Config) ([]byte, error) {
	if c.Clients == 0 {
		c.Clients = defaultMaxClients
	}
	c.Lookup = cmp.Or(c.Lookup, CurrentLookup)
	if err := c.validate(); err != nil {
		return nil, fmt.Errorf("render PgBouncer's configuration: %w", err)
	}
	if c.Mode == Session {
		c.PoolSize = c.Clients
	}
	t, err := parseTemplate()
	if err != nil {
		return nil, fmt.Errorf("read the template of PgBouncer's configuration: %w", err)
	}
	var peers []uint16
	for _, name := range c.Peers {
		peers = append(peers, PeerID(name))
	}
	slices.Sort(peers)
	var out bytes.Buffer
	err = t.Execute(&out, struct {
		Config
		AuthUser, ConsoleUser, Ciphers, Reset string
		Lifetime                              int
		PeerID                                uint16
		PeerIDs                               []uint16
		TracksPrepared, TracksExtra           bool
		Databases                             []databaseEntry
	}{c, AuthUser, consoleUser, ciphers, ResetQuery, serverLifetime, PeerID(c.Self), slices.Compact(peers),
		TracksPreparedStatements(c.Version), TracksIntervalStyle(c.Version), c.databases()})
	if err != nil {
		return nil, fmt.Errorf("render PgBouncer's configuration: %w", err)
	}
	return out.Bytes(), nil
}

// HBA returns PgBouncer's authentication rules. The method is scram-sha-256, or md5, which accepts passwords stored in either
// form. The reserved roles, the console user and [AuthUser] cannot log in through the pooler.
func HBA(md5 bool, reserved ...string) []byte {
	method := "scram-sha-256"
	if md5 {
		method = "md5"
	}
	rejected := strings.Join(append([]string{consoleUser, AuthUser}, reserved...), ",")
	return []byte(`# Written by pgha; changes made here are overwritten.
local pgbouncer ` + consoleUser + ` trust
local all all reject
hostssl pgbouncer,` + authAlias + ` all 0.0.0.0/0 reject
hostssl all ` + rejected + ` 0.0.0.0/0 reject
hostssl all all 0.0.0.0/0 ` + method + "\n")
}

// Users returns the list of users that do not exist in PostgreSQL: only the console user. It has no password, because the socket
// directory restricts access.
func Users() []byte { return []byte(`"` + consoleUser + `" ""` + "\n") }

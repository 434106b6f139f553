package pgbouncer

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"pgha/assets"
)

// Mode says for how long a client has a connection to PostgreSQL.
type Mode string

// The modes.
const (
	Transaction Mode = "transaction"
	Session     Mode = "session"
)

const (
	// consoleUser is who pgha is on the console.
	consoleUser = "pgha_console"
	// lifetime is after how many seconds a connection to PostgreSQL is replaced.
	lifetime = 3600
	// ciphers are those of TLS 1.2; 1.3 has its own.
	ciphers = "ECDHE+AESGCM:ECDHE+CHACHA20"

	defaultClients = 2000
)

// resetQuery does the work of DISCARD ALL, but keeps the cached plans of functions and foreign keys.
// PgBouncer reuses a connection even if the reset fails, so the client's timeouts must not apply to it;
// nor may its SELECT wait for a deferrable snapshot. PgBouncer 1.24 notices DEALLOCATE ALL and prepares statements again.
//
// A session that listens is ended; UNLISTEN is not enough. PgBouncer mistakes a notification that arrives during the reset
// for the end of the reset, and would then give each client the result of the previous client's query.
const resetQuery = "SET statement_timeout = 0; SET lock_timeout = 0; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; " +
	"CLOSE ALL; SET SESSION AUTHORIZATION DEFAULT; SET ROLE NONE; SELECT pg_catalog.pg_advisory_unlock_all(), " +
	"(SELECT pg_catalog.pg_terminate_backend(pg_catalog.pg_backend_pid()) FROM pg_catalog.pg_listening_channels() LIMIT 1); " +
	"RESET ROLE; DEALLOCATE ALL; DISCARD TEMP; DISCARD SEQUENCES; RESET ALL"

// Config is all that PgBouncer's configuration depends on.
type Config struct {
	Self string // the node's name
	Mode Mode
	// Port is where PgBouncer listens, on 127.0.0.2, and where it finds the
	// primary, on 127.0.0.1.
	Port uint16
	// PoolSize is how many connections to PostgreSQL a user has in a database. With
	// [Session] it does not count: each client needs one, and PostgreSQL is the limit.
	PoolSize int
	Clients  int // at a time; 2000 when 0

	// Bundle is one PEM file with key, certificate and CA: what clients are shown,
	// and PostgreSQL.
	Bundle string
	CAFile string
	// SocketDir is for the console; it must be PgBouncer's user's alone.
	SocketDir string
	// HBAFile and UsersFile are where [HBA] and [Users] are written to.
	HBAFile, UsersFile string

	// Peers are the names of the data nodes; empty unless [HasPeering]. PgBouncer sends cancel requests
	// for their sessions to the socket for Port in RelayDir.
	Peers    []string
	RelayDir string
}

// PgBouncer's file has its own quoting; nothing that would need it gets in.
var (
	pathPattern = regexp.MustCompile(`^/[A-Za-z0-9._/+@-]+$`)
	namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
)

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !namePattern.MatchString(c.Self) {
		bad("own name %q must be letters, digits, '-', '_' and '.'", c.Self)
	}
	if c.Mode != Transaction && c.Mode != Session {
		bad("mode %q is neither %s nor %s", c.Mode, Transaction, Session)
	}
	if c.Port == 0 || c.PoolSize < 1 || c.Clients < 0 {
		bad("port %d, pool size %d and number of clients %d are not all valid", c.Port, c.PoolSize, c.Clients)
	}
	for _, p := range []struct{ what, path string }{
		{"certificate", c.Bundle}, {"CA file", c.CAFile}, {"console", c.SocketDir}, {"rules", c.HBAFile}, {"users", c.UsersFile},
	} {
		if !pathPattern.MatchString(p.path) {
			bad("path of the %s must be absolute and plain, not %q", p.what, p.path)
		}
	}
	if len(c.Peers) > 0 && !pathPattern.MatchString(c.RelayDir) {
		bad("path of the cancel relay must be absolute and plain, not %q", c.RelayDir)
	}
	return errors.Join(errs...)
}

// Render returns PgBouncer's configuration file. It holds no secret.
func Render(c Config) ([]byte, error) {
	if c.Clients == 0 {
		c.Clients = defaultClients
	}
	if err := c.validate(); err != nil {
		return nil, fmt.Errorf("render PgBouncer's configuration: %w", err)
	}
	if c.Mode == Session {
		c.PoolSize = c.Clients
	}
	t, err := template.New("pgbouncer.ini.tmpl").ParseFS(assets.Templates, "pgbouncer.ini.tmpl")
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
		AuthUser, AuthQuery, ConsoleUser, Ciphers, Reset string
		Lifetime                                         int
		PeerID                                           uint16
		PeerIDs                                          []uint16
	}{c, AuthUser, authQuery, consoleUser, ciphers, resetQuery, lifetime, PeerID(c.Self), slices.Compact(peers)})
	if err != nil {
		return nil, fmt.Errorf("render PgBouncer's configuration: %w", err)
	}
	return out.Bytes(), nil
}

// HBA returns the rules of who may log in how: with scram-sha-256, or with md5 too,
// which takes either, as the password is stored. reserved are roles that never come
// through a pooler; the console's user and PgBouncer's own are among them.
func HBA(md5 bool, reserved ...string) []byte {
	method := "scram-sha-256"
	if md5 {
		method = "md5"
	}
	never := strings.Join(append([]string{consoleUser, AuthUser}, reserved...), ",")
	return []byte(`# Written by pgha; changes made here are overwritten.
local pgbouncer ` + consoleUser + ` trust
local all all reject
hostssl pgbouncer all 0.0.0.0/0 reject
hostssl all ` + never + ` 0.0.0.0/0 reject
hostssl all all 0.0.0.0/0 ` + method + "\n")
}

// Users returns the list of users that PostgreSQL does not know: the console's,
// who has no password, for the directory of its socket is the guard.
func Users() []byte { return []byte(`"` + consoleUser + `" ""` + "\n") }

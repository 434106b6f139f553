//go:build integration || full

package pgbouncer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

// TestLogin checks that only PostgreSQL's users can log in, with their own passwords.
func TestLogin(t *testing.T) {
	b := newFixture(t, Transaction)
	c, err := b.dial(t, "app", "secret", "postgres")
	must.Succeed(t, err)
	var currentUser string
	var encrypted bool
	must.Succeed(t,
		c.QueryRow(t.Context(), "SELECT current_user, ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").Scan(&currentUser, &encrypted))
	if currentUser != "app" || !encrypted {
		t.Errorf("logged in as %s, encrypted: %t", currentUser, encrypted)
	}
	for _, sql := range []string{"SELECT * FROM pg_pgha.verifier('app')", "SELECT * FROM pg_authid"} {
		_, err := c.Exec(t.Context(), sql)
		checkErrorContains(t, err, "permission denied")
	}
	for user, password := range map[string]string{
		"app": "wrong", "old": "secret", "off": "secret", "nobody": "", AuthUser: "", consoleUser: "", "postgres": "",
	} {
		if _, err := b.dial(t, user, password, "postgres"); err == nil {
			t.Errorf("%s got in with %q", user, password)
		}
	}
	_, err = b.dial(t, "app", "secret", "postgres", "statement_timeout=1h")
	checkErrorContains(t, err, "unsupported startup parameter: statement_timeout")
	// A database without privileges for PUBLIC.
	for _, sql := range []string{`CREATE DATABASE "Own ""one"""`, `REVOKE ALL ON DATABASE "Own ""one""" FROM PUBLIC`,
		`GRANT CONNECT ON DATABASE "Own ""one""" TO app, ` + AuthUser} {
		_, err := b.superuser(t).Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	privateDB, err := pgx.Connect(t.Context(), fmt.Sprintf(`host=%s port=%d user=postgres dbname='Own "one"'`, b.pgDir, testPort))
	must.Succeed(t, err)
	_, err = privateDB.Exec(t.Context(), strings.Join(CurrentLookup.InstallSQL(), ";"))
	must.Succeed(t, err)
	must.Succeed(t, privateDB.Close(t.Context()))
	_, err = b.dial(t, "app", "secret", `Own "one"`)
	must.Succeed(t, err)
	if _, err := b.dial(t, consoleUser, "", "pgbouncer"); err == nil {
		t.Error("the console is open to the network")
	}
	// A password change takes effect immediately.
	_, err = b.superuser(t).Exec(t.Context(), "ALTER ROLE app PASSWORD 'other'")
	must.Succeed(t, err)
	if _, err := b.dial(t, "app", "secret", "postgres"); err == nil {
		t.Error("the old password still counts")
	}
	_, err = b.dial(t, "app", "other", "postgres")
	must.Succeed(t, err)
	// A password stored as MD5 works only if the HBA rules allow it.
	_, err = b.superuser(t).Exec(t.Context(), "SET password_encryption = md5; CREATE ROLE former LOGIN PASSWORD 'secret'")
	must.Succeed(t, err)
	if _, err := b.dial(t, "former", "secret", "postgres"); err == nil {
		t.Error("a password stored as MD5 counts although it is not let in")
	}
	must.Succeed(t, os.WriteFile(b.conf.HBAFile, HBA(true, "postgres"), 0o600))
	must.Succeed(t, b.console.Reload(t.Context()))
	_, err = b.dial(t, "former", "secret", "postgres")
	must.Succeed(t, err)
	_, err = b.dial(t, "app", "other", "postgres")
	must.Succeed(t, err)
}

// TestDrain checks that clients stay connected while server connections are replaced, and that an open transaction keeps its backend.
func TestDrain(t *testing.T) {
	b := newFixture(t, Transaction)
	var clients []*pgx.Conn
	before := map[int]bool{}
	for range 2 {
		c, err := b.dial(t, "app", "secret", "postgres")
		must.Succeed(t, err)
		before[backendPID(t, c)] = true
		clients = append(clients, c)
	}
	busy, idle := clients[0], clients[1]
	tx, err := busy.Begin(t.Context())
	must.Succeed(t, err)
	txPID := backendPID(t, tx.Conn())
	must.Succeed(t, b.console.Drain(t.Context()))
	if pid := backendPID(t, idle); before[pid] {
		t.Error("a connection that nobody used is still there")
	} else if pid == backendPID(t, idle) {
		t.Error("a connection was used for two transactions")
	}
	if pid := backendPID(t, tx.Conn()); pid != txPID {
		t.Error("a transaction has changed its connection")
	}
	must.Succeed(t, tx.Commit(t.Context()))
	if pid := backendPID(t, busy); before[pid] {
		t.Error("the connection has outlived its transaction")
	}
	must.Succeed(t, b.console.Undrain(t.Context()))
	if pid := backendPID(t, busy); pid != backendPID(t, busy) {
		t.Error("connections are still replaced after each transaction")
	}
	p, err := b.console.Pools(t.Context())
	must.Succeed(t, err)
	if p.Clients != 2 || p.Servers == 0 {
		t.Errorf("pools: %+v", p)
	}
	// A reload may replace server connections, but clients stay connected.
	must.Succeed(t, b.console.Reload(t.Context()))
	backendPID(t, busy)
	backendPID(t, idle)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.console.Drain(ctx); err == nil {
		t.Error("no error when nobody waits")
	}
}

// TestSessionMode checks that each client has its own server connection, which is closed soon after the client leaves.
func TestSessionMode(t *testing.T) {
	b := newFixture(t, Session)
	seen := map[int]bool{}
	var clients []*pgx.Conn
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for range b.conf.PoolSize + 3 {
		c, err := b.dial(t, "app", "secret", "postgres")
		must.Succeed(t, err)
		var pid int
		must.Succeed(t, c.QueryRow(ctx, "SELECT pg_backend_pid()").Scan(&pid))
		if seen[pid] {
			t.Error("two clients share a connection")
		}
		seen[pid], clients = true, append(clients, c)
	}
	for _, c := range clients {
		must.Succeed(t, c.Close(t.Context()))
	}
	b.await(t, "connections to be closed", func(ctx context.Context) error {
		p, err := b.console.Pools(ctx)
		if err == nil && p.Servers > 0 {
			err = fmt.Errorf("%d are left", p.Servers)
		}
		return err
	})
}

func TestStopWaitsForTransactions(t *testing.T) {
	b := newFixture(t, Transaction)
	if v, err := b.console.Version(t.Context()); err != nil || !strings.HasPrefix(v, "1.") {
		t.Errorf("its version is %q: %v", v, err)
	}
	busy, err := b.dial(t, "app", "secret", "postgres")
	must.Succeed(t, err)
	idle, err := b.dial(t, "app", "secret", "postgres")
	must.Succeed(t, err)
	tx, err := busy.Begin(t.Context())
	must.Succeed(t, err)
	backendPID(t, tx.Conn())
	must.Succeed(t, b.pooler.Process.Signal(StopSignal))
	b.await(t, "no transaction to begin", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		defer cancel()
		if _, err := idle.Exec(ctx, "SELECT"); err == nil {
			return errors.New("one has begun")
		}
		return nil
	})
	backendPID(t, tx.Conn())
	must.Succeed(t, tx.Commit(t.Context()))
	must.Succeed(t, b.pooler.Wait())
}

func TestConsoleKeepsItsSession(t *testing.T) {
	console := newFixture(t, Transaction).console
	must.Succeed(t, console.Undrain(t.Context()))
	first := console.Idle.conn.Load()
	must.Succeed(t, console.Reload(t.Context()))
	_, err := console.Pools(t.Context())
	must.Succeed(t, err)
	if first == nil || console.Idle.conn.Load() != first {
		t.Fatal("the console has logged in again")
	}
	must.Succeed(t, first.Conn().Close())
	_, err = console.Pools(t.Context())
	must.Succeed(t, err)
}

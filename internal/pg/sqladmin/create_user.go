package sqladmin

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// NewUser describes a login role to create.
type NewUser struct {
	Name     string
	Verifier string // from [Verifier]
	// Database is the database to grant access to; optional.
	Database string
	// ReadOnly grants only read access to Database.
	ReadOnly bool
	// ActsAs, if set, makes the role a further login of that user: it has its own password, but its sessions work as that user.
	ActsAs string
	// Monitor grants pg_monitor, and CONNECT on all databases.
	Monitor bool
	// CreateDB allows the user to create databases.
	CreateDB bool
}

// CreateUser creates a login role and its grants in a single transaction. It returns a [Refusal] if the name is taken or the
// database does not exist.
//
// The user may connect to its database, use its schemas, and read, write and create tables, as far as the database's owner may; a
// read-only user may only read. The grants cover existing and later schemas, and the tables of the owner and of every writer.
func CreateUser(ctx context.Context, dial Dial, u NewUser) error {
	if err := checkNewUser(ctx, dial, u); err != nil {
		return err
	}
	database := u.Database
	if database == "" {
		database = maintenanceDB
	}
	return dial.withConn(ctx, database, func(conn *pgx.Conn) error {
		return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error { return createUser(ctx, conn, u) })
	})
}

// CanCreateUser runs the checks of [CreateUser] without making changes.
func CanCreateUser(ctx context.Context, dial Dial, u NewUser) error {
	if err := checkNewUser(ctx, dial, u); err != nil {
		return err
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error { return checkRoleNameFree(ctx, conn, u.Name) })
}

// checkNewUser runs all checks except that for a free name, which createUser makes inside its transaction.
func checkNewUser(ctx context.Context, dial Dial, u NewUser) error {
	if err := errors.Join(CheckNewRole(u.Name), checkVerifier(u.Verifier)); err != nil {
		return &Refusal{err.Error()}
	}
	if u.ReadOnly && u.Database == "" {
		return refuse("a read-only user needs a database: add --db NAME")
	}
	if u.ReadOnly && u.CreateDB {
		return refuse("a read-only user cannot create databases: omit --read-only or --createdb")
	}
	if u.ActsAs != "" {
		return checkActsAs(ctx, dial, u)
	}
	if u.Database != "" {
		return checkDatabaseUsable(ctx, dial, u.Database)
	}
	return nil
}

func checkRoleNameFree(ctx context.Context, conn *pgx.Conn, name string) error {
	_, err := lookupRole(ctx, conn, name)
	var missing *Refusal
	switch {
	case err == nil:
		return refuse("user %q already exists: to change the password, run pgha user passwd %s", name, name)
	case !errors.As(err, &missing):
		return err
	}
	return nil
}

// checkDatabaseUsable returns a [Refusal] unless name is an application's database that accepts connections.
func checkDatabaseUsable(ctx context.Context, dial Dial, name string) error {
	if err := checkDatabase(name); err != nil {
		return &Refusal{err.Error()}
	}
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		var allowsConn, invalid bool
		const query = "SELECT datallowconn, " + pgsession.Invalid + " FROM pg_database WHERE datname = $1"
		err := conn.QueryRow(ctx, query, name).Scan(&allowsConn, &invalid)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return refuse("there is no database %q: see pgha db list, or create it with pgha db create %s", name, name)
		case err != nil:
			return fmt.Errorf("look up database %s: %w", name, err)
		case invalid:
			return refuseInvalid(name)
		case !allowsConn:
			return refuse("the database %q does not accept connections: if its creation was interrupted, run pgha db create %s again", name, name)
		}
		return nil
	})
}

// createUser creates the role and its grants. conn must be in a transaction, and connected to u.Database if that is set.
func createUser(ctx context.Context, conn *pgx.Conn, u NewUser) error {
	if err := checkRoleNameFree(ctx, conn, u.Name); err != nil {
		return err
	}
	name := quoteIdent(u.Name)
	sql := []string{fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD '%s'", name, u.Verifier)}
	if u.ReadOnly {
		sql = append(sql, "ALTER ROLE "+name+" SET default_transaction_read_only = on")
	}
	if u.CreateDB {
		sql = append(sql, "ALTER ROLE "+name+" CREATEDB")
	}
	if u.Monitor {
		sql = append(sql, "GRANT pg_monitor TO "+name, "COMMENT ON ROLE "+name+" IS "+monitorMark)
	}
	err := execAll(ctx, conn, sql...)
	if err == nil && u.Monitor {
		err = ExecListed(ctx, conn, admitMonitorsSQL+"rolname = $1", u.Name) // grants CONNECT on all databases
	}
	if err == nil && u.ActsAs != "" {
		err = actAs(ctx, conn, u)
	}
	if err == nil && u.Database != "" {
		err = grantDatabase(ctx, conn, u)
	}
	if err != nil {
		return fmt.Errorf("create user: %w", err)
	}
	return nil
}

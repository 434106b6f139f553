package sqladmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/pgsession"
	"pgha/internal/base/remedy"
)

// NewDatabase describes a database to create.
type NewDatabase struct {
	Name   string
	Owner  string // "" for the superuser
	Locale string // of the C library; "" for that of template1
}

func (d NewDatabase) owner() string { return cmp.Or(d.Owner, "postgres") }

// localePattern matches the locales that fit the encoding UTF8. None needs escaping in SQL.
var localePattern = regexp.MustCompile(`^(C|[A-Za-z_]{1,20}\.(UTF|utf)-?8(@[a-z]{1,20})?)$`)

// ownPublicSQL gives the schema public to the database's owner alone, as PostgreSQL 15 does. In a template1 from an older version, also
// after pg_upgrade, the superuser owns it and every role may create objects there. An operator may also have dropped it.
const ownPublicSQL = `CREATE SCHEMA IF NOT EXISTS public; ALTER SCHEMA public OWNER TO pg_database_owner;
GRANT ALL ON SCHEMA public TO pg_database_owner; REVOKE CREATE ON SCHEMA public FROM PUBLIC`

// CreateDatabase creates a database that only its owner and users granted access by [CreateUser] can use. It returns a [Refusal] if the
// name is taken or the owner does not exist. Calling it again completes an interrupted creation.
func CreateDatabase(ctx context.Context, dial Dial, d NewDatabase) error {
	if err := dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error { return createDatabase(ctx, conn, d) }); err != nil {
		return err
	}
	return dial.withConn(ctx, d.Name, func(conn *pgx.Conn) error {
		if _, err := conn.Exec(ctx, DefaultSearchPath+ownPublicSQL); err != nil {
			return fmt.Errorf("give the schema public of %s to its owner: %w", d.Name, err)
		}
		return nil
	})
}

// CanCreateDatabase runs the checks of [CreateDatabase] without making changes.
func CanCreateDatabase(ctx context.Context, dial Dial, d NewDatabase) error {
	return dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		_, err := checkCreateDatabase(ctx, conn, d)
		return err
	})
}

// HasLocale reports whether a server, which may be a replica, can use a locale of the C library.
func HasLocale(ctx context.Context, dial Dial, locale string) (bool, error) {
	err := dial.withConn(ctx, maintenanceDB, func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, "SELECT set_config('lc_time', $1, true)", locale)
		return err
	})
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "22023" { // invalid_parameter_value
		return false, nil
	}
	return err == nil, err
}

// checkCreateDatabase reports whether an interrupted creation left the database behind.
func checkCreateDatabase(ctx context.Context, conn *pgx.Conn, d NewDatabase) (exists bool, err error) {
	if err := CheckNewDatabase(d.Name); err != nil {
		return false, &Refusal{err.Error()}
	}
	if d.Locale != "" && !localePattern.MatchString(d.Locale) {
		return false, refuse("--locale takes C or a UTF-8 locale such as en_US.UTF-8, not %q", d.Locale)
	}
	if d.Owner != "" {
		r, err := lookupRole(ctx, conn, d.Owner)
		if err != nil {
			return false, err
		}
		if r.actsAs != "" {
			return false, refuse("%q is a login of %s, and owns nothing itself: use --owner %s", d.Owner, r.actsAs, remedy.Quote(r.actsAs))
		}
	}
	var owner, locale string
	var allowsConn, invalid bool
	const query = "SELECT pg_get_userbyid(datdba), datcollate, datallowconn, " + pgsession.Invalid + " FROM pg_database WHERE datname = $1"
	err = conn.QueryRow(ctx, query, d.Name).Scan(&owner, &locale, &allowsConn, &invalid)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("look up database %s: %w", d.Name, err)
	case invalid:
		return true, refuseInvalid(d.Name)
	case allowsConn:
		return true, refuse("database %q already exists, owned by %s: choose another name", d.Name, owner)
	case owner != d.owner() || d.Locale != "" && locale != d.Locale:
		return true, refuse("database %q already exists, owned by %s and with the locale %s, and does not accept connections: "+
			"choose another name, or specify its current owner and locale", d.Name, owner, locale)
	}
	return true, nil
}

// unusableTemplate has the SQLSTATEs for a template1 whose collation version has changed, that is missing, or that is invalid.
var unusableTemplate = []string{"XX000", "3D000", "55000"}

// copyTemplate creates the database closed, because PUBLIC could connect until its privileges are revoked.
func copyTemplate(ctx context.Context, conn *pgx.Conn, d NewDatabase) error {
	create := "CREATE DATABASE " + quoteIdent(d.Name) + " OWNER " + quoteIdent(d.owner()) + " ALLOW_CONNECTIONS false"
	if d.Locale == "" {
		_, err := conn.Exec(ctx, create)
		if pg, ok := errors.AsType[*pgconn.PgError](err); !ok || !slices.Contains(unusableTemplate, pg.Code) {
			return err
		}
	} else {
		create += " ENCODING 'UTF8' LOCALE '" + d.Locale + "'"
		// Otherwise, a template with ICU would pass on its own sort order. PostgreSQL 14 has no such templates.
		if !strings.HasPrefix(conn.PgConn().ParameterStatus("server_version"), "14.") {
			create += " LOCALE_PROVIDER libc"
		}
	}
	_, err := conn.Exec(ctx, create+" TEMPLATE template0")
	return err
}

func createDatabase(ctx context.Context, conn *pgx.Conn, d NewDatabase) error {
	exists, err := checkCreateDatabase(ctx, conn, d)
	if err != nil {
		return err
	}
	if !exists {
		if err := copyTemplate(ctx, conn, d); err != nil {
			return fmt.Errorf("create database: %w", err)
		}
	}
	if err := ExecListed(ctx, conn, admitMonitorsSQL+"datname = $1", d.Name); err != nil {
		return fmt.Errorf("let the monitoring users into database %s: %w", d.Name, err)
	}
	// PgBouncer 1.18 looks up the first client's password in the new database.
	if err := ExecListed(ctx, conn, AdmitOwnRoleSQL+"datname = $2", "pgha_pooler", d.Name); err != nil {
		return fmt.Errorf("let the pooler into database %s: %w", d.Name, err)
	}
	for _, sql := range []string{
		"REVOKE ALL ON DATABASE " + quoteIdent(d.Name) + " FROM PUBLIC",
		"ALTER DATABASE " + quoteIdent(d.Name) + " ALLOW_CONNECTIONS true",
	} {
		if _, err := conn.Exec(ctx, sql); err != nil {
			return fmt.Errorf("finish creating database %s: %w", d.Name, err)
		}
	}
	return nil
}

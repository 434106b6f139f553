package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
)

// Evidence is what a server really goes by, wherever it was set.
type Evidence struct {
	// Server are the values for all sessions that have no other.
	Server []Setting
	// System are those that ALTER SYSTEM has set.
	System []Setting
	// Own are those that roles and databases have of their own.
	Own []OwnSetting
	// Subscriptions are those that are enabled.
	Subscriptions []Subscription
}

// Setting is a parameter with its value.
type Setting struct {
	Name, Value string
	// Pending says that the files have another value, which waits for a restart.
	Pending bool
	// Written says of a value of ALTER SYSTEM that postgresql.auto.conf still has it.
	Written bool
}

// OwnSetting is a value that holds for the sessions of a role, in a database, or of a
// role in a database; of all when both are "".
type OwnSetting struct {
	Role, Database string
	Name, Value    string
}

// Subscription brings changes from another server into a database. Its workers commit
// by its own synchronous_commit, over that of the server, the role and the database.
type Subscription struct {
	Database, Name string
	Commit         string
}

const (
	// pg_settings shows what holds in the session that asks: its role and its database
	// may have a value of their own.
	serverSQL = `
SELECT lower(name), setting, boot_val, pending_restart,
       source IN ('global', 'database', 'user', 'database user', 'client', 'session', 'interactive'),
       coalesce(sourcefile LIKE '%/postgresql.auto.conf', false)
  FROM ` + pgsession.Configured + ` WHERE lower(name) = ANY ($1) OR sourcefile LIKE '%/postgresql.auto.conf'
 ORDER BY 1`

	filesSQL = `
SELECT lower(name), coalesce(setting, ''), sourcefile LIKE '%/postgresql.auto.conf'
  FROM pg_file_settings WHERE name IS NOT NULL ORDER BY seqno`

	// Roles that cannot log in, and databases that take nobody, have no sessions.
	ownSQL = `
SELECT coalesce(r.rolname, '')::text, coalesce(d.datname, '')::text, split_part(lower(c), '=', 1), substr(c, strpos(c, '=') + 1)
  FROM pg_db_role_setting s CROSS JOIN unnest(s.setconfig) c
  LEFT JOIN pg_roles r ON r.oid = s.setrole LEFT JOIN pg_database d ON d.oid = s.setdatabase
 WHERE split_part(lower(c), '=', 1) = ANY ($1) AND (s.setrole = 0 OR r.rolcanlogin) AND (s.setdatabase = 0 OR d.datallowconn)
 ORDER BY 1, 2, 3`

	subscriptionSQL = `
SELECT d.datname::text, s.subname::text, s.subsynccommit
  FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = s.subdbid
 WHERE s.subenabled ORDER BY 1, 2`
)

// Look asks for the evidence about some parameters, and for everything that ALTER
// SYSTEM has set. Only a superuser sees all of it.
func Look(ctx context.Context, conn *pgx.Conn, names []string) (Evidence, error) {
	rows, err := conn.Query(ctx, serverSQL, names)
	if err != nil {
		return Evidence{}, fmt.Errorf("ask PostgreSQL for its settings: %w", err)
	}
	loaded, err := pgx.CollectRows(rows, pgx.RowToStructByPos[loadedRow])
	if err != nil {
		return Evidence{}, fmt.Errorf("ask PostgreSQL for its settings: %w", err)
	}
	rows, err = conn.Query(ctx, filesSQL)
	if err != nil {
		return Evidence{}, fmt.Errorf("ask PostgreSQL for its files' settings: %w", err)
	}
	files, err := pgx.CollectRows(rows, pgx.RowToStructByPos[fileRow])
	if err != nil {
		return Evidence{}, fmt.Errorf("ask PostgreSQL for its files' settings: %w", err)
	}
	e := weigh(loaded, files, names)
	rows, err = conn.Query(ctx, ownSQL, names)
	if err != nil {
		return Evidence{}, fmt.Errorf("ask PostgreSQL for the settings of roles and databases: %w", err)
	}
	if e.Own, err = pgx.CollectRows(rows, pgx.RowToStructByPos[OwnSetting]); err != nil {
		return Evidence{}, fmt.Errorf("ask PostgreSQL for the settings of roles and databases: %w", err)
	}
	if e.Subscriptions, err = Subscriptions(ctx, conn); err != nil {
		return Evidence{}, err
	}
	return e, nil
}

// Subscriptions are those that are enabled, in all databases.
func Subscriptions(ctx context.Context, conn *pgx.Conn) ([]Subscription, error) {
	rows, err := conn.Query(ctx, subscriptionSQL)
	if err != nil {
		return nil, fmt.Errorf("ask PostgreSQL for its subscriptions: %w", err)
	}
	out, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Subscription])
	if err != nil {
		return nil, fmt.Errorf("ask PostgreSQL for its subscriptions: %w", err)
	}
	return out, nil
}

// loadedRow is a parameter as it is in force in a session.
type loadedRow struct {
	Name, Value, Default string
	Pending              bool
	Own                  bool // of the session, its role or its database
	System               bool // from postgresql.auto.conf
}

// fileRow is a line of a configuration file, as it is now.
type fileRow struct {
	Name, Value string
	System      bool // in postgresql.auto.conf
}

// weigh puts together what is in force and what the files say. It is pure.
func weigh(loaded []loadedRow, files []fileRow, names []string) Evidence {
	var e Evidence
	last := map[string]fileRow{}
	written := map[string]string{}
	for _, f := range files {
		last[f.Name] = f
		if f.System {
			written[f.Name] = f.Value
		}
	}
	for _, l := range loaded {
		if l.Own {
			l.Value = l.Default
			if f, ok := last[l.Name]; ok {
				l.Value, l.System = f.Value, f.System
			}
		}
		if slices.Contains(names, l.Name) {
			e.Server = append(e.Server, Setting{Name: l.Name, Value: l.Value, Pending: l.Pending})
		}
		if _, ok := written[l.Name]; l.System && !ok {
			e.System = append(e.System, Setting{Name: l.Name, Value: l.Value, Pending: l.Pending})
		}
	}
	for name, value := range written {
		e.System = append(e.System, Setting{Name: name, Value: value, Written: true})
	}
	slices.SortFunc(e.System, func(a, b Setting) int { return cmp.Compare(a.Name, b.Name) })
	return e
}

// WaitsFor reports whether commits wait for a standby by a value of
// synchronous_standby_names.
func WaitsFor(names, standby string) bool {
	if i := strings.IndexByte(names, '('); i >= 0 {
		names = strings.TrimSuffix(strings.TrimSpace(names[i+1:]), ")")
	}
	for name := range strings.SplitSeq(names, ",") {
		name = strings.TrimSpace(name)
		if len(name) > 1 && name[0] == '"' {
			name = strings.ReplaceAll(name[1:len(name)-1], `""`, `"`)
		}
		if strings.EqualFold(name, standby) || name == "*" {
			return true
		}
	}
	return false
}

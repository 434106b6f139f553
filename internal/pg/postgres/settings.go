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

// EffectiveSettings holds the settings in effect on a server, from all sources.
type EffectiveSettings struct {
	// Server holds the server-wide values.
	Server []Setting
	// AlterSystem holds the values set by ALTER SYSTEM.
	AlterSystem []Setting
	// Scoped holds the overrides of roles and databases.
	Scoped []ScopedSetting
	// Subscriptions holds the enabled subscriptions.
	Subscriptions []Subscription
}

// Setting is a parameter with its value.
type Setting struct {
	Name, Value string
	// PendingRestart is set if the configuration files have a different value that needs a restart.
	PendingRestart bool
	// InAutoConf is set if postgresql.auto.conf still contains this ALTER SYSTEM value.
	InAutoConf bool
}

// ScopedSetting is an override for a role, a database, or a role in a database. If both are "", it applies to all sessions.
type ScopedSetting struct {
	Role, Database string
	Name, Value    string
}

// Subscription is a logical replication subscription. Its workers use its own synchronous_commit, which overrides the server,
// role and database settings.
type Subscription struct {
	Database, Name    string
	SynchronousCommit string
}

const (
	// pg_settings shows the current session's values, including overrides of its role and database.
	serverSQL = `
SELECT lower(name), setting, boot_val, pending_restart,
       source IN ('global', 'database', 'user', 'database user', 'client', 'session', 'interactive'),
       coalesce(sourcefile LIKE '%/postgresql.auto.conf', false)
  FROM ` + pgsession.Configured + ` WHERE lower(name) = ANY ($1) OR sourcefile LIKE '%/postgresql.auto.conf'
 ORDER BY 1`

	filesSQL = `
SELECT lower(name), coalesce(setting, ''), sourcefile LIKE '%/postgresql.auto.conf'
  FROM pg_file_settings WHERE name IS NOT NULL ORDER BY seqno`

	// Skip roles that cannot log in and databases that allow no connections: they have no sessions.
	scopedSettingsSQL = `
SELECT coalesce(r.rolname, '')::text, coalesce(d.datname, '')::text, split_part(lower(c), '=', 1), substr(c, strpos(c, '=') + 1)
  FROM pg_db_role_setting s CROSS JOIN unnest(s.setconfig) c
  LEFT JOIN pg_roles r ON r.oid = s.setrole LEFT JOIN pg_database d ON d.oid = s.setdatabase
 WHERE split_part(lower(c), '=', 1) = ANY ($1) AND (s.setrole = 0 OR r.rolcanlogin)
   AND (s.setdatabase = 0 OR ` + pgsession.Connectable + `)
 ORDER BY 1, 2, 3`

	subscriptionSQL = `
SELECT d.datname::text, s.subname::text, s.subsynccommit
  FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = s.subdbid
 WHERE s.subenabled ORDER BY 1, 2`
)

// ReadSettings returns the effective values of the named parameters and all values set by ALTER SYSTEM. Only a superuser sees all of them.
func ReadSettings(ctx context.Context, conn *pgx.Conn, names []string) (EffectiveSettings, error) {
	rows, _ := conn.Query(ctx, serverSQL, names)
	loaded, err := pgx.CollectRows(rows, pgx.RowToStructByPos[loadedRow])
	if err != nil {
		return EffectiveSettings{}, fmt.Errorf("query pg_settings: %w", err)
	}
	rows, _ = conn.Query(ctx, filesSQL)
	files, err := pgx.CollectRows(rows, pgx.RowToStructByPos[fileRow])
	if err != nil {
		return EffectiveSettings{}, fmt.Errorf("query pg_file_settings: %w", err)
	}
	e := mergeSettings(loaded, files, names)
	rows, _ = conn.Query(ctx, scopedSettingsSQL, names)
	e.Scoped, err = pgx.CollectRows(rows, pgx.RowToStructByPos[ScopedSetting])
	if err != nil {
		return EffectiveSettings{}, fmt.Errorf("query the settings of roles and databases: %w", err)
	}
	e.Subscriptions, err = Subscriptions(ctx, conn)
	if err != nil {
		return EffectiveSettings{}, err
	}
	return e, nil
}

// Subscriptions returns the enabled subscriptions of all databases.
func Subscriptions(ctx context.Context, conn *pgx.Conn) ([]Subscription, error) {
	rows, _ := conn.Query(ctx, subscriptionSQL)
	out, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Subscription])
	if err != nil {
		return nil, fmt.Errorf("query subscriptions: %w", err)
	}
	return out, nil
}

// loadedRow is a parameter as it is in force in a session.
type loadedRow struct {
	Name, Value, Default string
	Pending              bool
	Scoped               bool // set for the session, its role or its database
	System               bool // from postgresql.auto.conf
}

// fileRow is a line of a configuration file, as it is now.
type fileRow struct {
	Name, Value string
	System      bool // in postgresql.auto.conf
}

// mergeSettings combines the values in effect with the values in the configuration files. It is pure.
func mergeSettings(loaded []loadedRow, files []fileRow, names []string) EffectiveSettings {
	var e EffectiveSettings
	last := map[string]fileRow{}
	autoConf := map[string]string{}
	for _, f := range files {
		last[f.Name] = f
		if f.System {
			autoConf[f.Name] = f.Value
		}
	}
	for _, l := range loaded {
		if l.Scoped {
			l.Value = l.Default
			if f, ok := last[l.Name]; ok {
				l.Value, l.System = f.Value, f.System
			}
		}
		if slices.Contains(names, l.Name) {
			e.Server = append(e.Server, Setting{Name: l.Name, Value: l.Value, PendingRestart: l.Pending})
		}
		if _, ok := autoConf[l.Name]; l.System && !ok {
			e.AlterSystem = append(e.AlterSystem, Setting{Name: l.Name, Value: l.Value, PendingRestart: l.Pending})
		}
	}
	for name, value := range autoConf {
		e.AlterSystem = append(e.AlterSystem, Setting{Name: name, Value: value, InAutoConf: true})
	}
	slices.SortFunc(e.AlterSystem, func(a, b Setting) int { return cmp.Compare(a.Name, b.Name) })
	return e
}

// WaitsForStandby reports whether names, a value of synchronous_standby_names, makes commits wait for standby.
func WaitsForStandby(names, standby string) bool {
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

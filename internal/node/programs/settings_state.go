package programs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/clocks"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

const settingsQueryTimeout = 5 * time.Second

// MarkSettingsApplied records w's settings revision as applied if the reconcile pass had no problems.
func (m *Manager) MarkSettingsApplied(w node.World) {
	if len(m.n.ProblemsOf(m.deps.SettingsParts...)) > 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if w.Secrets != nil && (w.Settings.Pooler == "" || m.pooler.ready) {
		m.appliedRev = w.SettingsRev
	}
}

// SettingsState returns this node's progress in applying the settings. Catalog data is omitted if PostgreSQL does not respond.
func (m *Manager) SettingsState(ctx context.Context) api.SettingsState {
	w := m.n.World()
	cfg := m.PatroniConfig(w)
	s := api.SettingsState{Parameters: cfg.Parameters(), Memory: cfg.MemoryBytes}
	m.mu.Lock()
	s.Rev = m.appliedRev
	m.mu.Unlock()
	s.Problems = m.n.ProblemsOf(m.deps.SettingsParts...)
	ctx, cancel := context.WithTimeout(ctx, settingsQueryTimeout)
	defer cancel()
	if err := m.readCatalog(ctx, &s, cfg); err != nil {
		s.Settings, s.Shut = nil, persistentLoginError(err)
		s.Foreign = m.readAutoConf()
		s.Problems = append(s.Problems, "postgresql: "+err.Error())
		return s
	}
	addSharedParameters(&s, w.View.Config, cfg)
	return s
}

// persistentLoginError returns the message with which PostgreSQL rejects connections. It returns "" for transient causes: the
// server is full, starting or stopping.
func persistentLoginError(err error) string {
	var connErr *pgconn.ConnectError
	var pgErr *pgconn.PgError
	if !errors.As(err, &connErr) || !errors.As(err, &pgErr) ||
		slices.ContainsFunc([]string{"40", "53", "57"}, func(class string) bool { return strings.HasPrefix(pgErr.Code, class) }) {
		return ""
	}
	return pgErr.Message
}

func (m *Manager) readCatalog(ctx context.Context, s *api.SettingsState, cfg patroni.Config) error {
	login, err := postgres.SuperuserConfig(m.n.Paths.PostgresSocket(), m.n.Config.Ports.Postgres)
	if err != nil {
		return err
	}
	c, err := pgsession.Connect(ctx, "PostgreSQL", pgsession.RevealTimeouts(login))
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	// On a unix socket, only reset_val shows the TCP settings. That of event_triggers comes from this session's login.
	// Patroni removes the recovery target after a promotion. PostgreSQL then asks for a restart, although a primary ignores the target.
	rows, err := c.Query(ctx, `SELECT name, coalesce(CASE name WHEN 'event_triggers' THEN setting ELSE reset_val END, ''),
		coalesce(pg_catalog.current_setting(name, true), setting),
		coalesce(unit, ''), context, source, coalesce(sourcefile, ''),
		pending_restart AND (pg_catalog.pg_is_in_recovery() OR name !~ '^recovery_target') FROM `+pgsession.Configured)
	if err == nil {
		s.Settings, err = pgx.CollectRows(rows, pgx.RowToStructByPos[api.PostgresSetting])
	}
	if err != nil {
		return fmt.Errorf("read PostgreSQL's settings: %w", err)
	}
	rows, err = c.Query(ctx, `SELECT 'line ' || line_number || ': ' || error FROM pg_catalog.pg_hba_file_rules WHERE error IS NOT NULL`)
	if err == nil {
		s.HBAErrors, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if err != nil {
		return fmt.Errorf("read PostgreSQL's pg_hba.conf: %w", err)
	}
	rows, err = c.Query(ctx, `SELECT slot_name::text FROM pg_catalog.pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary ORDER BY 1`)
	if err == nil {
		s.LogicalSlots, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if err != nil {
		return fmt.Errorf("read PostgreSQL's replication slots: %w", err)
	}
	var loaded time.Time
	err = c.QueryRow(ctx, `SELECT NOT pg_catalog.pg_is_in_recovery(), pg_catalog.pg_conf_load_time(),
		(SELECT count(*) FROM pg_catalog.pg_replication_slots WHERE NOT temporary), (SELECT count(*) FROM pg_catalog.pg_prepared_xacts)`).
		Scan(&s.Primary, &loaded, &s.Slots, &s.Prepared)
	if err != nil {
		return fmt.Errorf("ask PostgreSQL for its role and what it keeps: %w", err)
	}
	s.HBALoaded, err = isHBALoaded(filepath.Join(cfg.DataDir, "pg_hba.conf"), patroni.PGHBA(cfg), loaded)
	return err
}

// isHBALoaded reports whether the file at path contains lines and was loaded after its last change.
func isHBALoaded(path string, lines []string, loaded time.Time) (bool, error) {
	st, err := os.Stat(path)
	if err != nil {
		return false, fmt.Errorf("look at pg_hba.conf: %w", err)
	}
	data, err := fsx.ReadFile(path)
	if err != nil {
		return false, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	changed := st.ModTime().Truncate(time.Microsecond)
	postdated := time.Until(changed) > clocks.Tolerance // written before the clock was set back: no reload would ever seem later
	return bytes.Contains(data, []byte(strings.Join(lines, "\n")+"\n")) && (postdated || !loaded.Before(changed)), nil
}

// addSharedParameters adds the parameters from Patroni's config key to s and lists the parameters set outside pgha.
func addSharedParameters(s *api.SettingsState, config map[string]any, cfg patroni.Config) {
	seen := map[string]bool{}
	for _, p := range s.Parameters {
		seen[strings.ToLower(p.Name)] = true
	}
	values, foreign := patroni.SharedParameters(config, cfg)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if foreign[name] {
			s.Foreign = append(s.Foreign, api.ForeignParameter{Name: name, Value: values[name], Where: "Patroni's configuration"})
			seen[strings.ToLower(name)] = true
			continue
		}
		if !seen[strings.ToLower(name)] {
			_, owned := patroni.ReservedReason(name)
			s.Parameters = append(s.Parameters,
				patroni.Parameter{Name: name, Value: values[name], Origin: patroni.OriginSized, Owned: owned})
			seen[strings.ToLower(name)] = true
		}
	}
	for _, p := range s.Settings {
		if strings.HasSuffix(p.File, "/postgresql.auto.conf") {
			s.Foreign = append(s.Foreign, api.ForeignParameter{Name: p.Name, Value: p.Shown, Where: WhereAlterSystem})
		} else if strings.HasSuffix(p.File, "/postgresql.base.conf") && !seen[strings.ToLower(p.Name)] {
			s.Foreign = append(s.Foreign, api.ForeignParameter{Name: p.Name, Value: p.Shown, Where: api.WhereInitdb})
		}
	}
}

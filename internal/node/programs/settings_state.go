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
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// settingsTimeout bounds the look at PostgreSQL's settings.
const settingsTimeout = 5 * time.Second

// settingsParts are the parts of a node that follow the settings, as their
// problems are called.
var settingsParts = []api.Code{
	api.CodeFirewall, api.CodeCertificates, api.CodePatroniConfiguration, api.CodeHAProxyConfiguration, api.CodePooler, api.CodeGate,
}

// Followed notes, after a round without a problem, whose settings were taken.
func (ps *Programs) Followed(w node.World) {
	if len(ps.n.ProblemsOf(settingsParts...)) > 0 {
		return
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if w.Secrets != nil && (w.Settings.Pooler == "" || ps.pooler.ready) {
		ps.taken = w.SettingsRev
	}
}

// SettingsState says how far this node has followed the settings. A PostgreSQL
// that does not answer has no catalogue.
func (ps *Programs) SettingsState(ctx context.Context) api.SettingsState {
	w := ps.n.World()
	cfg := ps.PatroniConfig(w)
	s := api.SettingsState{Parameters: cfg.Parameters(), Memory: cfg.MemoryBytes}
	ps.mu.Lock()
	s.Rev = ps.taken
	ps.mu.Unlock()
	s.Problems = ps.n.ProblemsOf(settingsParts...)
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	if err := ps.readCatalogue(ctx, &s, cfg); err != nil {
		s.Settings, s.Shut = nil, shut(err)
		s.Problems = append(s.Problems, "postgresql: "+err.Error())
		return s
	}
	addShared(&s, w.View.Config, cfg)
	return s
}

// shut is what PostgreSQL says to whoever connects, unless that is of the moment: it is
// full, starts or stops.
func shut(err error) string {
	var refused *pgconn.ConnectError
	var said *pgconn.PgError
	if !errors.As(err, &refused) || !errors.As(err, &said) ||
		slices.ContainsFunc([]string{"40", "53", "57"}, func(class string) bool { return strings.HasPrefix(said.Code, class) }) {
		return ""
	}
	return said.Message
}

func (ps *Programs) readCatalogue(ctx context.Context, s *api.SettingsState, cfg patroni.Config) error {
	login, err := postgres.AsSuperuser(ps.n.Paths.PostgresSocket(), ps.n.Config.Ports.Postgres)
	if err != nil {
		return err
	}
	c, err := pgx.ConnectConfig(ctx, pgsession.RevealTimeouts(login))
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	// On a unix socket, only reset_val shows the TCP settings.
	rows, err := c.Query(ctx, `SELECT name, coalesce(reset_val, ''), coalesce(pg_catalog.current_setting(name, true), setting),
		coalesce(unit, ''), context, source, coalesce(sourcefile, ''), pending_restart FROM `+pgsession.Configured)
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
	s.HBALoaded, err = hbaLoaded(filepath.Join(cfg.DataDir, "pg_hba.conf"), patroni.PGHBA(cfg), loaded)
	return err
}

// hbaLoaded says whether the file at path holds the lines, and was loaded since.
func hbaLoaded(path string, lines []string, loaded time.Time) (bool, error) {
	st, err := os.Stat(path)
	if err != nil {
		return false, fmt.Errorf("look at pg_hba.conf: %w", err)
	}
	data, err := fsx.ReadFile(path)
	if err != nil {
		return false, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	return bytes.Contains(data, []byte(strings.Join(lines, "\n")+"\n")) && !loaded.Before(st.ModTime().Truncate(time.Microsecond)), nil
}

// addShared adds what Patroni's config key sets, and tells what is not pgha's.
func addShared(s *api.SettingsState, config map[string]any, cfg patroni.Config) {
	ours := map[string]bool{}
	for _, p := range s.Parameters {
		ours[strings.ToLower(p.Name)] = true
	}
	values, foreign := patroni.SharedParameters(config, cfg)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if foreign[name] {
			s.Foreign = append(s.Foreign, api.ForeignParameter{Name: name, Value: values[name], Where: "Patroni's configuration"})
			ours[strings.ToLower(name)] = true
			continue
		}
		if !ours[strings.ToLower(name)] {
			_, owned := patroni.Owned(name)
			s.Parameters = append(s.Parameters, patroni.Parameter{Name: name, Value: values[name], Origin: patroni.OriginSized, Owned: owned})
			ours[strings.ToLower(name)] = true
		}
	}
	for _, p := range s.Settings {
		if strings.HasSuffix(p.File, "/postgresql.auto.conf") {
			s.Foreign = append(s.Foreign, api.ForeignParameter{Name: p.Name, Value: p.Shown, Where: "ALTER SYSTEM"})
		} else if strings.HasSuffix(p.File, "/postgresql.base.conf") && !ours[strings.ToLower(p.Name)] {
			s.Foreign = append(s.Foreign, api.ForeignParameter{Name: p.Name, Value: p.Shown, Where: api.WhereInitdb})
		}
	}
}

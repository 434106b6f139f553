package programs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
)

// WhereAlterSystem is the origin of a parameter in postgresql.auto.conf.
const WhereAlterSystem = "ALTER SYSTEM"

// cleanAutoConf removes settings that would lock out Patroni or clients from a stopped server's postgresql.auto.conf.
func (m *Manager) cleanAutoConf() error {
	info, err := patroni.InspectDataDir(m.n.Config.Postgres.DataDir)
	if err != nil || info.Running {
		return err
	}
	path := filepath.Join(m.n.Config.Postgres.DataDir, patroni.AutoConf)
	old, err := fsx.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read what ALTER SYSTEM has set: %w", err)
	}
	cleaned, names := patroni.StripAutoReverted(string(old))
	if len(names) == 0 {
		return nil
	}
	owner := m.deps.Owners.Postgres
	if err := fsx.WriteFile(path, []byte(cleaned), 0o600, int(owner.UID), int(owner.GID)); err != nil {
		return fmt.Errorf("revert ALTER SYSTEM settings: %w", err)
	}
	m.n.Event(api.EventConfig, m.n.Config.Name, api.ActorPgha,
		"ALTER SYSTEM had set %s, and pgha reverted it before starting PostgreSQL: failover, replication and logins depend on it",
		strings.Join(names, ", "))
	return nil
}

// readAutoConf returns the values of ALTER SYSTEM without asking the server. A missing file has none.
func (m *Manager) readAutoConf() []api.ForeignParameter {
	conf, _ := fsx.ReadFile(filepath.Join(m.n.Config.Postgres.DataDir, patroni.AutoConf))
	return parseAutoConf(string(conf))
}

// parseAutoConf omits the parameters that pgha reverts before the next start.
func parseAutoConf(conf string) (found []api.ForeignParameter) {
	for line := range strings.Lines(conf) {
		name := patroni.ParameterName(line)
		if name == "" || patroni.IsAutoReverted(name) {
			continue
		}
		_, value, _ := strings.Cut(line, "=")
		value = strings.Trim(strings.TrimSpace(value), "'")
		found = append(found, api.ForeignParameter{Name: name, Value: value, Where: WhereAlterSystem})
	}
	return found
}

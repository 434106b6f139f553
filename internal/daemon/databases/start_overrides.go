package databases

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// A value of ALTER SYSTEM overrides the cluster's settings, and no SQL can reset it while it keeps the server from starting.

// sharedMemorySettings can make the request for shared memory or semaphores fail.
var sharedMemorySettings = []string{
	"huge_pages", "huge_page_size", "shared_buffers", "shared_memory_type", "wal_buffers", "min_dynamic_shared_memory",
	"max_pred_locks_per_transaction", "autovacuum_max_workers", "track_activity_query_size", "pg_stat_statements.max",
}

var (
	sharedMemoryFault = regexp.MustCompile(`could not map .*shared memory|could not create semaphores|huge pages not supported`)
	parameterWord     = regexp.MustCompile(`[a-z][a-z0-9_.]*[a-z0-9]`)
)

// blameOverrides returns the parameters in conf, the text of postgresql.auto.conf, that a start failure names or whose value it quotes.
func blameOverrides(reason, conf string) (names []string) {
	words := parameterWord.FindAllString(strings.ToLower(reason), -1)
	if sharedMemoryFault.MatchString(reason) {
		words = append(words, sharedMemorySettings...)
	}
	isQuoted := func(item string) bool { return strings.Contains(reason, `"`+strings.Trim(item, `" `)+`"`) }
	for line := range strings.Lines(conf) {
		name := patroni.ParameterName(line)
		_, value, _ := strings.Cut(line, "'")
		value, _, _ = strings.Cut(value, "'")
		isBlamed := slices.Contains(words, name) || value != "" && slices.ContainsFunc(strings.Split(value, ","), isQuoted)
		if name != "" && isBlamed && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// withoutOverrides returns conf without the lines that set the named parameters.
func withoutOverrides(conf string, names []string) string {
	isNamed := func(line string) bool { return slices.Contains(names, patroni.ParameterName(line)) }
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(conf)), isNamed), "")
}

func (m *Manager) autoConfPath() string {
	return filepath.Join(m.n.Config.Postgres.DataDir, patroni.AutoConf)
}

// overridesThatPreventStart returns the parameters that status blames for the failed start, if it blames any.
func (m *Manager) overridesThatPreventStart() []string {
	m.startFailure.mu.Lock()
	defer m.startFailure.mu.Unlock()
	if m.serverResponds() {
		return nil
	}
	return m.startFailure.last.overrides
}

// removeOverrides resets parameters of ALTER SYSTEM on a server that does not run, and keeps a copy of the file.
func (m *Manager) removeOverrides(op *ops.Run, names []string) error {
	conf, err := postgres.ReadDataFile(m.n.Config.Postgres.DataDir, patroni.AutoConf)
	if err != nil {
		return fmt.Errorf("read what ALTER SYSTEM has set: %w", err)
	}
	remaining := withoutOverrides(string(conf), names)
	if remaining == string(conf) {
		return nil
	}
	owner := m.deps.Programs.DatabaseUser()
	kept := m.autoConfPath() + ".before-" + time.Now().UTC().Format("20060102T150405Z")
	if err := fsx.WriteFile(kept, conf, 0o600, int(owner.UID), int(owner.GID)); err != nil {
		return fmt.Errorf("keep a copy of %s: %w", patroni.AutoConf, err)
	}
	if err := fsx.WriteFile(m.autoConfPath(), []byte(remaining), 0o600, int(owner.UID), int(owner.GID)); err != nil {
		return fmt.Errorf("reset %s: %w", api.AndList(names), err)
	}
	m.n.Event(api.EventConfig, m.n.Config.Name, op.Actor(),
		"ALTER SYSTEM had set %s, and was reverted because PostgreSQL did not start; the old file is %s", api.AndList(names), kept)
	op.Report("PostgreSQL starts by itself now; the old settings are in %s", kept)
	m.startFailure.mu.Lock()
	defer m.startFailure.mu.Unlock()
	m.startFailure.last = startFailure{}
	return nil
}

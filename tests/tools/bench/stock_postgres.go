package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
)

func (s *stockSystem) psql(ctx context.Context, host string, statements ...string) (string, error) {
	return runPsql(ctx, s.lab.Host(host), "/run/postgresql", statements)
}

// alterSystem sets parameters on both data nodes.
func (s *stockSystem) alterSystem(ctx context.Context, parameters map[string]string) error {
	for _, h := range dataHosts {
		for name, value := range parameters {
			if _, err := s.psql(ctx, h, fmt.Sprintf("ALTER SYSTEM SET %s = '%s'", name, value), "SELECT pg_reload_conf()"); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *stockSystem) setParameters(ctx context.Context, primary string, parameters map[string]string) error {
	if err := s.alterSystem(ctx, parameters); err != nil {
		return err
	}
	for _, h := range []string{primary, otherDataNode(primary)} {
		if err := s.request(ctx, http.MethodPost, h, patroniPort, "/restart", struct{}{}, nil); err != nil {
			return err
		}
	}
	return nil
}

// stockBackupConf takes the repository's directory and PostgreSQL's port. Its compression costs as much as pgha's.
const stockBackupConf = `[global]
repo1-path=%s
compress-type=zst
compress-level=1
start-fast=y
log-level-file=off
lock-path=/run/postgresql
[stock]
pg1-path=/var/lib/pgha/postgres
pg1-port=%d
`

func (s *stockSystem) enableBackups(ctx context.Context, primary, dir string) error {
	conf := filepath.Join(dir, "pgbackrest.conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, stockBackupConf, dir, postgresPort), 0o644); err != nil {
		return fmt.Errorf("configure pgBackRest: %w", err)
	}
	h := s.lab.Host(primary)
	_, err := h.RunAs(ctx, "postgres", "pgbackrest", "--config="+conf, "--stanza=stock", "stanza-create")
	if err == nil {
		err = s.alterSystem(ctx, map[string]string{"archive_command": "pgbackrest --config=" + conf + " --stanza=stock archive-push %p"})
	}
	if err == nil {
		_, err = h.RunAs(ctx, "postgres", "pgbackrest", "--config="+conf, "--stanza=stock", "backup")
	}
	return err
}

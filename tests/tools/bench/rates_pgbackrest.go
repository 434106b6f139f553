package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// plainPgBackRest is a PostgreSQL without pgha, whose pgBackRest has the settings that pgha uses on two cores. Both run on the witness.
type plainPgBackRest struct {
	cluster *cluster
	dataDir string
}

// The first argument of these formats is the data directory, and the second the repository.
const (
	plainPgBackRestConf = `[global]
repo1-path=%[2]s
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=reference
repo1-bundle=y
repo1-block=y
repo1-retention-full=99
compress-type=zst
compress-level=1
process-max=2
start-fast=y
lock-path=%[2]s
log-level-file=off
[plain]
pg1-path=%[1]s
pg1-socket-path=%[1]s
`
	plainArchivingConf = `listen_addresses = ''
unix_socket_directories = '%[1]s'
archive_mode = on
archive_command = 'pgbackrest --config=%[1]s/pgbackrest.conf --stanza=plain archive-push %%p'
`
)

func (p plainPgBackRest) repository() string { return p.dataDir + "-repository" }

// start replaces the configuration of a copy that has been recovered, starts its server and creates the repository.
func (p plainPgBackRest) start(ctx context.Context) error {
	for name, text := range map[string]string{
		"pgbackrest.conf": fmt.Sprintf(plainPgBackRestConf, p.dataDir, p.repository()),
		"postgresql.conf": fmt.Sprintf(plainArchivingConf, p.dataDir),
		"pg_hba.conf":     "local all postgres peer\n",
	} {
		if err := os.WriteFile(filepath.Join(p.dataDir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	log := filepath.Join(p.dataDir, "server.log")
	if err := p.cluster.runServerProgram(ctx, "pg_ctl", "--pgdata", p.dataDir, "--log", log, "start"); err != nil {
		return err
	}
	return p.run(ctx, "stanza-create")
}

func (p plainPgBackRest) run(ctx context.Context, args ...string) error {
	args = append(args, "--config="+filepath.Join(p.dataDir, "pgbackrest.conf"), "--stanza=plain")
	_, err := p.cluster.hosts().Host(witness).RunAs(ctx, "postgres", "pgbackrest", args...)
	return err
}

func (p plainPgBackRest) stop(ctx context.Context) error {
	err := p.cluster.runServerProgram(ctx, "pg_ctl", "--pgdata", p.dataDir, "stop")
	return errors.Join(err, os.RemoveAll(p.repository()))
}

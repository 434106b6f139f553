package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"

	"pgha/internal/base/host"
	"pgha/internal/pg/pgbouncer"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

const (
	plainPrimary, plainReplica = "plain1", "plain2"
	plainPoolerPort            = 6432
	resettingPoolerPort        = 6433                  // a second PgBouncer, which resets sessions as pgha's does
	plainDir                   = "/var/lib/pgha/plain" // on the same disk as the data of pgha's hosts
)

//go:embed plain.sh
var plainScript string

// addPlainPair adds two hosts without pgha: a primary with two PgBouncers, and its synchronous replica.
func addPlainPair(ctx context.Context, l *lab.Lab, sharedBuffers string) error {
	installed, err := host.PostgresBinDirs()
	if err != nil || len(installed) == 0 {
		return errors.Join(errNoPostgres, err)
	}
	for _, name := range []string{plainPrimary, plainReplica} {
		if err := addHost(ctx, l, name, lab.HostOptions{}); err != nil {
			return err
		}
		if _, err := l.Host(name).Run(ctx, "install", "--directory", "--owner=postgres", plainDir); err != nil {
			return err
		}
	}
	for _, step := range []struct{ host, name string }{{plainPrimary, "primary"}, {plainReplica, "replica"}, {plainPrimary, "pooler"}} {
		_, err := l.Host(step.host).RunAs(ctx, "postgres", "env", "--chdir="+plainDir, "PATH="+installed[0].BinDir+":/usr/sbin:/usr/bin",
			"PRIMARY="+l.Host(plainPrimary).Addr().String(), "PGPORT="+strconv.Itoa(postgresPort),
			"POOLER_PORT="+strconv.Itoa(plainPoolerPort), "SHARED_BUFFERS="+sharedBuffers,
			"RESETTING_PORT="+strconv.Itoa(resettingPoolerPort), "RESET_QUERY="+pgbouncer.ResetQuery,
			"APP_USER="+testbed.AppUser, "APP_PASSWORD="+testbed.AppPassword, "APP_DATABASE="+testbed.AppDatabase,
			"sh", "-c", plainScript, "plain.sh", step.name)
		if err != nil {
			return fmt.Errorf("start the plain %s: %w", step.name, err)
		}
	}
	return nil
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// The hosts of a bulkRun besides the witness.
const sourceHost, joinHost, restoreHost = "n1", "n2", "n3"

// dataset is a database with a checksum that is known without reading it.
type dataset struct {
	create, sum []string // statements
	wantSum     string
}

func pagesDataset(megabytes int) dataset {
	rows := megabytes * testbed.PagesPerMB
	return dataset{testbed.CreatePages(megabytes), []string{testbed.SumOfPages}, fmt.Sprintf("%d|%d", rows, rows*(rows+1)/2)}
}

// filesDataset has tables of one row and one index. The commits release their locks.
func filesDataset(files int) dataset {
	const forEachTable = `DO $$ DECLARE n int; total bigint := 0; BEGIN
		FOR i IN 1..%d LOOP %s; IF i %% 100 = 0 THEN COMMIT; END IF; END LOOP;
		PERFORM set_config('bench.total', total::text, false);
	END $$`
	const create = "EXECUTE format('CREATE TABLE t%s (id int PRIMARY KEY); INSERT INTO t%1$s VALUES (%1$s)', i)"
	const add = "EXECUTE 'TABLE t' || i INTO STRICT n; total := total + n"
	tables := files / 2
	return dataset{
		create:  []string{fmt.Sprintf(forEachTable, tables, create)},
		sum:     []string{fmt.Sprintf(forEachTable, tables, add), "SHOW bench.total"},
		wantSum: fmt.Sprint(tables * (tables + 1) / 2),
	}
}

// bulkRun copies and reads a whole database without clients. At most two copies of it exist at a time.
type bulkRun struct {
	*cluster
	pgha   *pghaSystem
	data   dataset
	sizeMB float64
}

// bulkStep is a timed command of a bulkRun.
type bulkStep struct {
	name, title string
	prepare, do func(*bulkRun, context.Context) error // prepare is not timed, and may be nil
	target      string                                // the host that receives a copy, if any
}

var (
	bulkBackup  = bulkStep{name: "backup", title: "first backup", do: (*bulkRun).firstBackup}
	bulkCheck   = bulkStep{name: "check", title: "restore check", do: (*bulkRun).checkRestore}
	bulkJoin    = bulkStep{name: "join", title: "join", do: (*bulkRun).join, target: joinHost}
	bulkVerify  = bulkStep{name: "verify", title: "verification", do: (*bulkRun).verify}
	bulkRestore = bulkStep{name: "restore", title: "restore", prepare: (*bulkRun).loseCluster, do: (*bulkRun).restore, target: restoreHost}
)

// startBulkRun fills a cluster of one data node and the witness.
func (h *harness) startBulkRun(ctx context.Context, data dataset) (*bulkRun, error) {
	c, err := h.bringUp(ctx, "pgha", []string{sourceHost, witness})
	if err != nil {
		return nil, err
	}
	r := &bulkRun{cluster: c, pgha: c.system.(*pghaSystem), data: data}
	// Otherwise the WAL from filling would stay on the disk.
	if err := r.pgha.setConfig(ctx, sourceHost, "postgresql.max_wal_size=512MB"); err != nil {
		return nil, err
	}
	if _, err := c.psql(ctx, sourceHost, append(data.create, "CHECKPOINT")...); err != nil {
		return nil, err
	}
	for _, name := range []string{joinHost, restoreHost} {
		if err := addHost(ctx, c.hosts(), name, lab.HostOptions{}); err != nil {
			return nil, err
		}
	}
	size, err := c.queryNumber(ctx, sourceHost, databaseSizeSQL)
	r.sizeMB = size / mega
	logf("the database has %.0f MB", r.sizeMB)
	return r, err
}

// timeStep runs a step with cold caches, and checks its copy. It calls observe just before the command, and its result just after.
func (r *bulkRun) timeStep(ctx context.Context, step bulkStep, observe func() (stop func())) (seconds float64, err error) {
	if step.prepare != nil {
		err = step.prepare(r, ctx)
	}
	if err := errors.Join(err, r.evictCaches()); err != nil {
		return 0, fmt.Errorf("prepare the %s: %w", step.title, err)
	}
	stop := observe()
	start := time.Now()
	err = step.do(r, ctx)
	seconds = time.Since(start).Seconds()
	stop()
	if err == nil && step.target != "" {
		err = r.checkSum(ctx, step.target)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", step.title, err)
	}
	logf("the %s took %.1f s", step.title, seconds)
	return seconds, nil
}

func (r *bulkRun) checkSum(ctx context.Context, host string) error {
	got, err := r.psql(ctx, host, r.data.sum...)
	if err == nil && got != r.data.wantSum {
		err = fmt.Errorf("the data on %s has the sum %s, not %s", host, got, r.data.wantSum)
	}
	return err
}

func (r *bulkRun) firstBackup(ctx context.Context) error { return r.ensureBackups(ctx, sourceHost) }

func (r *bulkRun) checkRestore(ctx context.Context) error {
	var result api.RestoreCheck
	if err := r.pgha.runJSON(ctx, sourceHost, &result, "backup", "check", "--now", "--json"); err != nil {
		return err
	}
	return requireFullCheck(result)
}

func requireFullCheck(result api.RestoreCheck) error {
	if reason := result.Problem + result.FilesOnly; reason != "" {
		return fmt.Errorf("no copy was restored and read: %s", reason)
	}
	return nil
}

func (r *bulkRun) join(ctx context.Context) error {
	if err := r.pgha.join(ctx, sourceHost, joinHost); err != nil {
		return err
	}
	return r.awaitTrue(ctx, sourceHost, hasSyncReplicaSQL)
}

func (r *bulkRun) verify(ctx context.Context) error {
	_, err := r.pgha.Pgha(ctx, sourceHost, "doctor", "--data")
	return err
}

func (r *bulkRun) keyFile() string { return filepath.Join(r.dir, "recovery-key") }

// loseCluster leaves only the repository and its key.
func (r *bulkRun) loseCluster(ctx context.Context) error {
	key, err := r.pgha.Pgha(ctx, sourceHost, "backup", "key")
	if err != nil {
		return err
	}
	if err := r.pgha.PowerOff(allHosts...); err != nil {
		return err
	}
	for _, name := range dataHosts {
		if err := os.RemoveAll(filepath.Join(r.hosts().Host(name).Dir(), "lib", "postgres")); err != nil {
			return err
		}
	}
	return os.WriteFile(r.keyFile(), []byte(strings.TrimSpace(key)), 0o600)
}

// restore gives the cluster a new name. With the old one, pgha would first wait two minutes to rule out a running cluster.
func (r *bulkRun) restore(ctx context.Context) error {
	_, err := r.pgha.Restore(ctx, restoreHost, r.keyFile(), "--as", "restored")
	return err
}

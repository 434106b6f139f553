package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// stress is a fault that slows down hosts, processes or links without removing any.
type stress struct {
	scenario
	stall time.Duration // duration of each etcd disk stall
}

var stresses = slices.Concat(
	stallScenarios("etcd-stalled", "etcd's disk on the primary's host stalls", func(primary string) []string { return []string{primary} }),
	stallScenarios("all-etcd-stalled", "etcd's disks on all three hosts stall", func(string) []string { return allHosts }),
	[]stress{
		{scenario: scenario{name: "starved", title: "the primary's host is limited to 0.1 CPU cores for 20 s", inject: starveCPU}},
		{scenario: scenario{name: "loss-5", title: "5 % packet loss between the hosts for 15 s", inject: dropPackets(5)}},
		{scenario: scenario{name: "loss-20", title: "20 % packet loss for 15 s", inject: dropPackets(20)}},
		{scenario: scenario{name: "loss-40", title: "40 % packet loss for 15 s", inject: dropPackets(40)}},
		{scenario: scenario{name: "out-of-memory", title: "a query triggers the OOM killer on the primary's host",
			minDuration: 5 * time.Second, inject: exhaustMemory}},
		{scenario: scenario{name: "queries", title: "32 sessions saturate the CPUs with queries for 15 s", inject: saturateWithQueries}},
		{scenario: scenario{name: "bulk-load", title: "two sessions load 1 GB, with WAL archiving", setup: setUpBackups, inject: bulkLoad}},
		{scenario: scenario{name: "full-backup", title: "a full backup and `pg_basebackup` read 1 GB at once",
			setup: setUpBackupData, inject: saturateWithBackups}},
	},
)

const (
	// stallCount is the number of consecutive stalls, each followed by stallPause.
	stallCount, stallPause = 3, time.Second

	starveDuration, starveCores = 20 * time.Second, 0.1
	lossDuration                = 15 * time.Second
)

// stallScenarios returns etcd disk stalls of increasing length.
func stallScenarios(name, title string, hosts func(primary string) []string) []stress {
	var all []stress
	for _, d := range []time.Duration{500 * time.Millisecond, 3 * time.Second} {
		all = append(all, stress{stall: d, scenario: scenario{
			name: fmt.Sprintf("%s-%d", name, d.Milliseconds()), title: fmt.Sprintf("%s %d times for %g s", title, stallCount, d.Seconds()),
			inject: func(ctx context.Context, c *cluster, primary string) (func() error, error) {
				for range stallCount {
					if err := errors.Join(c.stall(d, hosts(primary)), sleep(ctx, stallPause)); err != nil {
						return nil, err
					}
				}
				return nil, nil
			},
		}})
	}
	return all
}

// stall stalls the hosts' etcd disks concurrently and waits until they resume.
func (c *cluster) stall(d time.Duration, hosts []string) error {
	errs := make([]error, len(hosts))
	var all sync.WaitGroup
	for i, h := range hosts {
		all.Go(func() { errs[i] = c.hosts().Host(h).StallDisk(etcdVolume, d) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func starveCPU(ctx context.Context, c *cluster, primary string) (func() error, error) {
	undo, err := c.hosts().Host(primary).LimitCPU(starveCores)
	if err != nil {
		return nil, err
	}
	return nil, errors.Join(sleep(ctx, starveDuration), undo())
}

func dropPackets(percent uint32) func(context.Context, *cluster, string) (func() error, error) {
	return func(ctx context.Context, c *cluster, _ string) (func() error, error) {
		if err := c.hosts().Lose(percent); err != nil {
			return nil, err
		}
		return nil, errors.Join(sleep(ctx, lossDuration), c.hosts().Lose(0))
	}
}

// memoryHeadroom is the memory left on the primary's host, less than exhaustMemory's query needs.
const memoryHeadroom = 256 << 20

func exhaustMemory(ctx context.Context, c *cluster, primary string) (func() error, error) {
	conn, err := c.session(ctx, primary)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	undo, err := c.hosts().Host(primary).LimitMemory(memoryHeadroom)
	if err != nil {
		return nil, err
	}
	_, err = conn.Exec(ctx, "SELECT length(string_agg(repeat('x', 1000000), '')) FROM generate_series(1, 1000)")
	if !conn.IsClosed() {
		return undo, errors.Join(errors.New("the kernel has not killed the query"), err)
	}
	return undo, nil
}

func saturateWithQueries(ctx context.Context, c *cluster, primary string) (func() error, error) {
	const script, query = "/run/query.sql", "SELECT count(DISTINCT md5(i::text)) FROM generate_series(1, 100000) i"
	if err := os.WriteFile(c.hosts().Host(witness).Path(script), []byte(query), 0o644); err != nil {
		return nil, fmt.Errorf("write pgbench's script: %w", err)
	}
	return nil, c.pgbench(ctx, primary, postgresPort, "--no-vacuum", "--client", "32", "--time", "15", "--file", script)
}

func setUpBackups(ctx context.Context, c *cluster, primary string) error {
	return c.ensureBackups(ctx, primary)
}

func bulkLoad(ctx context.Context, c *cluster, primary string) (func() error, error) {
	return nil, c.fillGigabyte(ctx, primary)
}

// setUpBackupData enables backups, and loads data unless an earlier row did.
func setUpBackupData(ctx context.Context, c *cluster, primary string) error {
	loaded, err := c.psql(ctx, primary, "SELECT pg_database_size(current_database()) > 1e9")
	if err == nil && loaded != "t" {
		_, err = bulkLoad(ctx, c, primary)
	}
	return errors.Join(err, c.ensureBackups(ctx, primary))
}

func saturateWithBackups(ctx context.Context, c *cluster, primary string) (func() error, error) {
	copied := make(chan error)
	go func() { copied <- c.baseBackup(ctx, primary) }()
	_, err := c.backUp(ctx, primary, "--full")
	return nil, errors.Join(err, <-copied, os.RemoveAll(c.baseBackupDir()))
}

// stressesNamed returns the named stress, or all for stressRow.
func stressesNamed(name string) []stress {
	if name == stressRow {
		return stresses
	}
	return slices.DeleteFunc(slices.Clone(stresses), func(s stress) bool { return s.name != name })
}

// fillGigabyte writes uncompressed rows of 1 MB, in two sessions.
func (c *cluster) fillGigabyte(ctx context.Context, host string) error {
	errs := make([]error, 2)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() { errs[i] = c.fillTable(ctx, host, fmt.Sprint("large_", i), 1000/len(errs)) })
	}
	all.Wait()
	syscall.Sync() // keep pending writeback out of the measurement
	return errors.Join(errs...)
}

func (c *cluster) fillTable(ctx context.Context, host, table string, megabytes int) error {
	conn, err := c.session(ctx, host)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	for _, q := range []string{
		"DROP TABLE IF EXISTS " + table,
		"CREATE TABLE " + table + " (content text)",
		"ALTER TABLE " + table + " ALTER content SET STORAGE EXTERNAL",
		fmt.Sprintf("INSERT INTO %s SELECT repeat(md5(i::text), 31250) FROM generate_series(1, %d) i", table, megabytes),
	} {
		if _, err := conn.Exec(ctx, q); err != nil {
			return fmt.Errorf("fill the database: %w", err)
		}
	}
	return nil
}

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

// stresses are faults that slow down hosts, processes or links without removing any.
var stresses = []scenario{
	{name: "etcd-stalled", title: "etcd's disk on the primary's host stalls 3 times for 3 s", inject: stallPrimary},
	{name: "all-etcd-stalled", title: "etcd's disks on all three hosts stall 3 times for 3 s", inject: stallAllHosts},
	{name: "starved", title: "the primary's host is limited to 0.1 CPU cores for 20 s", inject: starveCPU},
	{name: "loss-20", title: "20 % packet loss between the hosts for 15 s", inject: dropPackets(20)},
	{name: "loss-40", title: "40 % packet loss for 15 s", inject: dropPackets(40)},
	{name: "out-of-memory", title: "a query triggers the OOM killer on the primary's host",
		minDuration: 5 * time.Second, inject: exhaustMemory},
	{name: "queries", title: "32 sessions saturate the CPUs with queries for 15 s", inject: saturateWithQueries},
	{name: "bulk-load", title: "two sessions load 1 GB, with WAL archiving", setup: setUpBackups, inject: bulkLoad},
}

const (
	// stallCount is the number of consecutive stalls, each followed by stallPause.
	stallCount, stallDuration, stallPause = 3, 3 * time.Second, time.Second

	starveDuration, starveCores = 20 * time.Second, 0.1
	lossDuration                = 15 * time.Second
)

func stallPrimary(ctx context.Context, c *cluster, primary string) (func() error, error) {
	return nil, c.stallEtcdDisks(ctx, primary)
}

func stallAllHosts(ctx context.Context, c *cluster, _ string) (func() error, error) {
	return nil, c.stallEtcdDisks(ctx, allHosts...)
}

// stallEtcdDisks stalls the hosts' disks at the same time, stallCount times.
func (c *cluster) stallEtcdDisks(ctx context.Context, hosts ...string) error {
	for range stallCount {
		errs := make([]error, len(hosts))
		var all sync.WaitGroup
		for i, h := range hosts {
			all.Go(func() { errs[i] = c.hosts().Host(h).StallDisk(etcdVolume, stallDuration) })
		}
		all.Wait()
		if err := errors.Join(errors.Join(errs...), sleep(ctx, stallPause)); err != nil {
			return err
		}
	}
	return nil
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

// stressesNamed returns the named stress, or all for stressRow.
func stressesNamed(name string) []scenario {
	if name == stressRow {
		return stresses
	}
	return slices.DeleteFunc(slices.Clone(stresses), func(s scenario) bool { return s.name != name })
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

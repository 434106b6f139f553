//go:build full && extended

package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/tests/clustertest"
	"pgha/tests/pgserver"
	"pgha/tests/testbed"
)

const (
	benchScale = "--scale=135" // 2 GB
	// The goals for the command's time relative to pg_checksums, and for the throughput during a scheduled run.
	maxTimeRatio       = 1.5
	minThroughputRatio = 0.95
	referencePeriod    = 20 * time.Second
)

type verifyBench struct {
	*clustertest.Cluster
	b *testing.B
}

func (v verifyBench) must(err error) {
	v.b.Helper()
	clustertest.Must(v.b, err)
}

func (v verifyBench) pgha(args ...string) string {
	out, err := v.Pgha(v.b.Context(), "n1", args...)
	v.must(err)
	return out
}

func (v verifyBench) pgbench(ctx context.Context, args ...string) error {
	_, err := v.Host("n1").Run(ctx, "pgbench", append(args, "--host=/run/pgha/postgres", "--port=5442", "--username=postgres", "app")...)
	return err
}

func median(values []float64) float64 {
	slices.Sort(values)
	return (values[len(values)/2] + values[(len(values)-1)/2]) / 2
}

func BenchmarkVerification(b *testing.B) {
	dir, err := os.MkdirTemp("", "pghabench")
	v := verifyBench{Cluster: &clustertest.Cluster{}, b: b}
	v.must(err)
	defer func() { v.must(os.RemoveAll(dir)) }()
	v.Bed, err = testbed.New(b.Context(), dir, bin)
	v.must(err)
	defer func() { v.must(v.Close()) }()
	v.must(v.Three(b.Context(), "--profile", "wide"))
	v.pgha("psql", "-c", "CREATE DATABASE app")
	v.must(v.pgbench(b.Context(), "--initialize", benchScale))
	v.pgha("doctor", "--data")
	b.Run("command", func(b *testing.B) { verifyBench{v.Cluster, b}.measureCommand() })
	b.Run("scheduled", func(b *testing.B) { verifyBench{v.Cluster, b}.measureSchedule() })
}

// measureCommand compares with pg_checksums on two stopped copies at once, because the two nodes share this machine's disk too.
func (v verifyBench) measureCommand() {
	plain := pgserver.New(v.b, "--data-checksums")
	plain.Run(v.b, "pg_ctl", "start", "-l", plain.Dir+"/log", "-o", "-k "+plain.Dir+" -c listen_addresses= -c fsync=off")
	plain.Run(v.b, "pgbench", "--initialize", benchScale, "postgres")
	plain.Run(v.b, "pg_ctl", "stop", "-t", "600")
	v.must(plain.Command(v.b.Context(), "cp", "-a", plain.Dir+"/data", plain.Dir+"/second").Run())
	var own, reference []float64
	for v.b.Loop() {
		v.must(evict(plain.Dir))
		start := time.Now()
		second := plain.Command(v.b.Context(), plain.BinDir+"/pg_checksums", "--check", plain.Dir+"/second")
		v.must(second.Start())
		plain.Run(v.b, "pg_checksums", "--check")
		v.must(second.Wait())
		reference = append(reference, time.Since(start).Seconds())
		start = time.Now()
		v.pgha("doctor", "--data")
		own = append(own, time.Since(start).Seconds())
	}
	v.b.Logf("pgha doctor --data: %.2f s; pg_checksums --check: %.2f s", own, reference)
	ratio := median(own) / median(reference)
	v.b.ReportMetric(ratio, "time-ratio")
	if ratio > maxTimeRatio {
		v.b.Errorf("the command takes %.2f times as long as pg_checksums; the goal is %.1f", ratio, maxTimeRatio)
	}
}

// evict removes files from the page cache, so that pg_checksums reads the disk as pgha does.
func evict(dir string) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	})
}

// measureSchedule compares the throughput during each scheduled run with the mean of the periods before and after it.
func (v verifyBench) measureSchedule() {
	ctx, stop := context.WithCancel(v.b.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() {
		if err := v.pgbench(ctx, "--client=8", "--no-vacuum", "--protocol=prepared", "--time=86400"); ctx.Err() == nil {
			v.b.Errorf("pgbench has ended: %v", err)
		}
	})
	pause := func() { <-time.After(referencePeriod) }
	pause()
	before := v.throughput(pause)
	var ratios []float64
	for v.b.Loop() {
		verified := v.AgeVerification(v.b)
		during := v.throughput(func() { <-verified })
		after := v.throughput(pause)
		v.b.Logf("transactions per second: %.0f before, %.0f during, %.0f after", before, during, after)
		ratios = append(ratios, 2*during/(before+after))
		before = after
	}
	var s api.Status
	v.must(json.Unmarshal([]byte(v.pgha("status", "--json")), &s))
	v.b.Log("verified:", s.VerifiedText())
	ratio := median(ratios)
	v.b.ReportMetric(ratio, "throughput-ratio")
	if ratio < minThroughputRatio {
		v.b.Errorf("the throughput falls to %.2f; the goal is %.2f", ratio, minThroughputRatio)
	}
}

// throughput returns the writing transactions per second while wait runs.
func (v verifyBench) throughput(wait func()) float64 {
	sample := func() (transactions, seconds float64) {
		out := v.pgha("psql", "-XAt", "-F", " ", "-c", "SELECT txid_current(), extract(epoch FROM now())")
		_, err := fmt.Sscan(out, &transactions, &seconds)
		v.must(err)
		return transactions, seconds
	}
	first, start := sample()
	wait()
	last, end := sample()
	return (last - first) / (end - start)
}

//go:build full && extended

package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

const (
	benchScale = "--scale=135" // 2 GB
	// minThroughputRatio is the goal during a scheduled run. tests/tools/bench measures the speed of the command.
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
	v.measureSchedule()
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

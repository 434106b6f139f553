package main

import (
	"context"
	"slices"
	"sync"
	"time"

	"pgha/tests/kit/lab"
)

// cloudCopyMegabytes take 42 s at the disk's bandwidth.
const cloudCopyMegabytes = 4000

// The name of a figure of cloudCopy consists of a step's name and a unit. Both are in MB/s.
const unitRate, unitSteadyRate = "_rate", "_steady_rate"

var cloudCopySteps = []bulkStep{bulkJoin, bulkRestore}

func (h *harness) measureCloudCopies(ctx context.Context, _ string) (figures, error) {
	r, err := h.startBulkRun(ctx, pagesDataset(cloudCopyMegabytes))
	if err != nil {
		return nil, err
	}
	if err := r.firstBackup(ctx); err != nil {
		return nil, err
	}
	f := figures{figureDatabaseMB: r.sizeMB}
	for _, step := range cloudCopySteps {
		seconds, err := r.timeStep(ctx, step, func() func() {
			r.limitDisks(lab.SmallCloudDisk)
			stop := sampleWrites(ctx, r.hosts().Host(step.target))
			return func() {
				f[step.name+unitSteadyRate] = steadyRate(stop(), r.sizeMB)
				r.limitDisks(lab.DiskLimits{})
			}
		})
		if err != nil {
			return nil, err
		}
		f[step.name+unitRate] = r.sizeMB / seconds
	}
	return f, nil
}

// writeSample is the amount that a disk has written by some time.
type writeSample struct{ seconds, megabytes float64 }

func sampleWrites(ctx context.Context, h *lab.Host) (stop func() []writeSample) {
	ctx, cancel := context.WithCancel(ctx)
	start, before := time.Now(), h.DiskUsage().BytesWritten
	var samples []writeSample
	var done sync.WaitGroup
	done.Go(func() {
		for sleep(ctx, 200*time.Millisecond) == nil {
			written := h.DiskUsage().BytesWritten - before
			samples = append(samples, writeSample{time.Since(start).Seconds(), float64(written) / mega})
		}
	})
	return func() []writeSample {
		cancel()
		done.Wait()
		return samples
	}
}

// steadyRate returns the MB/s between a tenth and nine tenths of a copy, or 0. It leaves out the fixed time of starting a node.
func steadyRate(samples []writeSample, sizeMB float64) float64 {
	from := slices.IndexFunc(samples, func(s writeSample) bool { return s.megabytes >= 0.1*sizeMB })
	to := slices.IndexFunc(samples, func(s writeSample) bool { return s.megabytes >= 0.9*sizeMB })
	if to <= from {
		return 0
	}
	return (samples[to].megabytes - samples[from].megabytes) / (samples[to].seconds - samples[from].seconds)
}

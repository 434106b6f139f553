package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"pgha/internal/base/procstat"
)

// Each growth row compares a database with one that is growthFactor times smaller.
const (
	growthMegabytes = 19_080 // of 2²⁰ bytes: 20 GB
	growthFileCount = 100_000
	growthFactor    = 10
)

// The name of a growth figure consists of a size, a step's name and a unit.
const (
	sizeTenth, sizeWhole             = "tenth_", "whole_"
	unitSeconds, unitCPU, unitMemory = "_seconds", "_cpu_seconds", "_peak_mb"
)

var growthSteps = []bulkStep{bulkBackup, bulkCheck, bulkJoin, bulkVerify, bulkRestore}

func (h *harness) measureGrowingBytes(ctx context.Context, _ string) (figures, error) {
	return h.measureGrowth(ctx, pagesDataset(growthMegabytes/growthFactor), pagesDataset(growthMegabytes))
}

func (h *harness) measureGrowingFiles(ctx context.Context, _ string) (figures, error) {
	return h.measureGrowth(ctx, filesDataset(growthFileCount/growthFactor), filesDataset(growthFileCount))
}

func (h *harness) measureGrowth(ctx context.Context, tenth, whole dataset) (figures, error) {
	f, err := h.measureSize(ctx, sizeTenth, tenth)
	if err != nil {
		return nil, err
	}
	more, err := h.measureSize(ctx, sizeWhole, whole)
	maps.Copy(f, more)
	return f, err
}

func (h *harness) measureSize(ctx context.Context, size string, data dataset) (figures, error) {
	r, err := h.startBulkRun(ctx, data)
	if err != nil {
		return nil, err
	}
	f := figures{size + figureDatabaseMB: r.sizeMB}
	for _, step := range growthSteps {
		var before, after processTotals
		seconds, err := r.timeStep(ctx, step, func() func() {
			before = r.processTotals()
			return func() { after = r.processTotals() }
		})
		if err != nil {
			return nil, err
		}
		if after.daemonPeakMB == 0 {
			return nil, errors.New("no daemon's memory could be read")
		}
		f[size+step.name+unitSeconds] = seconds
		f[size+step.name+unitCPU] = (after.cpu - before.cpu).Seconds()
		f[size+step.name+unitMemory] = after.daemonPeakMB
		logf("it used %s of CPU time; a daemon has had up to %.0f MB", after.cpu-before.cpu, after.daemonPeakMB)
	}
	return f, h.close()
}

// processTotals covers all hosts that are on, since they booted.
type processTotals struct {
	cpu          time.Duration
	daemonPeakMB float64
}

func (c *cluster) processTotals() (totals processTotals) {
	for _, h := range c.hosts().Hosts() {
		procs, _ := h.Processes() // a host that is off has none
		for _, p := range procs {
			if used, err := procstat.ReadUsage(p.PID, 0); err == nil { // otherwise it has exited, and counts towards its parent
				totals.cpu += used.CPU
			}
			if isDaemon(p) {
				totals.daemonPeakMB = max(totals.daemonPeakMB, peakMemoryMB(p.PID))
			}
		}
	}
	return totals
}

// peakMemoryMB returns the largest resident size that a process has had, or 0 if it has exited.
func peakMemoryMB(pid int) float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, value, _ := strings.Cut(string(status), "VmHWM:")
	var kilobytes float64
	_, _ = fmt.Sscan(value, &kilobytes)
	return kilobytes * 1024 / mega
}

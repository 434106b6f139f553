package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// cloudGroup selects the published largeRows in ROWS.
const cloudGroup = "cloud"

// Names of largeRows.
const (
	cloudSwitchover, cloudPowerOff = "cloud-switchover", "cloud-power-off"
	cloudScheduled, cloudCopy      = "cloud-scheduled", "cloud-copy"
	growthBytes, growthFiles       = "growth-bytes", "growth-files"
)

// largeRow measures work that grows with the data. Each run creates its own cluster and takes minutes, so one run is a result.
type largeRow struct {
	name       string
	cloudDisks bool
	// alsoTuned means that the tuned packages are the reference. The rows without a reference are only printed.
	alsoTuned bool
	measure   func(h *harness, ctx context.Context, system string) (figures, error)
}

var largeRows = []largeRow{
	{name: cloudSwitchover, cloudDisks: true, alsoTuned: true, measure: (*harness).measureCloudSwitchover},
	{name: cloudPowerOff, cloudDisks: true, alsoTuned: true, measure: (*harness).measureCloudPowerOff},
	{name: cloudScheduled, cloudDisks: true, measure: (*harness).measureScheduledWork},
	{name: cloudCopy, cloudDisks: true, measure: (*harness).measureCloudCopies},
	{name: growthBytes, measure: (*harness).measureGrowingBytes},
	{name: growthFiles, measure: (*harness).measureGrowingFiles},
}

func largeRowsNamed(name string) (rows []largeRow) {
	for _, r := range largeRows {
		if name == r.name || name == cloudGroup && r.alsoTuned {
			rows = append(rows, r)
		}
	}
	return rows
}

func (c Cost) isPublished() bool {
	return !slices.ContainsFunc(largeRows, func(r largeRow) bool { return r.name == c.Subject && !r.alsoTuned })
}

// hasOnlyLargeRows reports whether there are results, and all of them are of largeRows.
func (r results) hasOnlyLargeRows() bool {
	isOfOtherRow := func(c Cost) bool { return len(largeRowsNamed(c.Subject)) == 0 }
	otherRuns := len(r.Runs) + len(r.Stresses) + len(r.ScaleRuns) + len(r.ClientRuns)
	return otherRuns == 0 && len(r.Costs) > 0 && !slices.ContainsFunc(r.Costs, isOfOtherRow)
}

// figureRunTime is recorded by every run of a largeRow.
const figureRunTime = "run_seconds"

func (p *progress) pendingLargeTasks(o options) (tasks []task) {
	for _, row := range o.large {
		for _, name := range o.systems {
			if !isMeasured(name, row.alsoTuned) {
				continue
			}
			for range o.runs - len(p.cost(name, figureRunTime, row.name)) {
				tasks = append(tasks, task{name, row.name, func(ctx context.Context, h *harness) (string, error) {
					f, err := h.measureLarge(ctx, name, row)
					if err != nil {
						return "", err
					}
					return p.addFigures(o, name, row.name, f)
				}})
			}
		}
	}
	return tasks
}

const largeTimeout = 2 * time.Hour

func (h *harness) measureLarge(ctx context.Context, system string, row largeRow) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, largeTimeout)
	defer cancel()
	if err := h.close(); err != nil {
		return nil, err
	}
	h.cloudDisks = row.cloudDisks
	defer func() { h.cloudDisks = false }()
	start := time.Now()
	f, err := row.measure(h, ctx, system)
	if err := errors.Join(err, h.close()); err != nil {
		return nil, err
	}
	f[figureRunTime] = time.Since(start).Seconds()
	return f, nil
}

// evictCaches makes the next reads of all hosts go to their disks.
func (c *cluster) evictCaches() error {
	for _, h := range c.hosts().Hosts() {
		if err := h.EvictCache(); err != nil {
			return fmt.Errorf("evict the cache of %s: %w", h.Name(), err)
		}
	}
	return nil
}

package telemetry

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	jobWatchInterval = 20 * time.Second
	// jobFaultDelay is far above the timeouts within any job, so that an overloaded host does not reach it.
	jobFaultDelay = 15 * time.Minute
)

// jobWatch turns jobs that hang or keep failing into conditions. They are not recorded as problems of the node, which would roll back
// an upgrade from a version without them.
type jobWatch struct {
	// lasted has the duration of each fault. It adds up intervals, so a suspended host gains nothing.
	lasted map[string]time.Duration
	found  atomic.Value // api.Conditions
}

func (t *Telemetry) watchJob() schedule.Job {
	run := func(ctx context.Context) error {
		report := sync.OnceValue(func() api.Report { return t.BuildReport(ctx) })
		t.jobs.observe(t.parts.Scheduler.Stats(), func(fault api.Code) bool { return explainsJobFault(fault, t.n.World(), report()) })
		return nil
	}
	return schedule.Job{Name: "watch the jobs", Every: jobWatchInterval, WaitFirst: true, Run: run}
}

// observe is called at each jobWatchInterval. The time of a fault stands still while an outage explains it, so an outage neither
// raises nor resolves a condition.
func (w *jobWatch) observe(jobs []schedule.Stats, isExplained func(api.Code) bool) {
	lasted := map[string]time.Duration{}
	var found api.Conditions
	for _, job := range jobs {
		for _, c := range jobFaults(job) {
			key := fmt.Sprint(c.Key(), job.Runs-job.Errors) // any success starts the time again
			lasted[key] = w.lasted[key]
			if lasted[key] >= jobFaultDelay {
				found = append(found, c)
			} else if !isExplained(c.Code) {
				lasted[key] += jobWatchInterval
			}
		}
	}
	w.lasted = lasted
	w.found.Store(found)
}

func (w *jobWatch) conditions() api.Conditions {
	found, _ := w.found.Load().(api.Conditions)
	return found
}

// jobFaults returns the conditions that the job gets if its present state lasts.
func jobFaults(job schedule.Stats) (out api.Conditions) {
	if job.Stalled > 2*jobWatchInterval { // no progress since the last observation, even if this one is late
		message := fmt.Sprintf("the job %q has made no progress for %s", job.Name, api.Age(job.Stalled))
		out = append(out, api.CodeJobStuck.New(message, "on that node, read pgha logs, then: systemctl restart pgha").About(job.Name))
	}
	if job.Err != nil {
		message := fmt.Sprintf("the job %q keeps failing: %s", job.Name, api.Printable(job.Err.Error()))
		out = append(out, api.CodeJobFailing.New(message, "correct the cause; pgha retries by itself").About(job.Name))
	}
	return out
}

// explainsJobFault reports whether the node lacks something that jobs need, and that status already shows.
func explainsJobFault(fault api.Code, w node.World, r api.Report) bool {
	switch {
	case !w.ViewFresh, w.View.Leader == "", w.RestoreUnfinished(), r.OutOfService != "":
		return true
	case r.Role == cluster.RoleData && r.Postgres.Role == "":
		return true
	case len(r.Conditions.With(api.CodeDiskFailed, api.CodePostgresAccess, api.CodePostgresDatabase, api.CodeCPU)) > 0:
		return true
	case fault == api.CodeJobStuck: // the causes below give errors; a full disk may even be the result of a stuck job
		return false
	}
	isCritical := func(c api.Condition) bool { return c.Severity == api.SeverityCritical }
	return slices.ContainsFunc(r.Conditions, isCritical) || w.Backups != nil && w.Backups.On && w.Backups.Away
}

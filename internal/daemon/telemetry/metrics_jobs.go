package telemetry

import (
	"context"

	"pgha/internal/host/metrics"
)

func (t *Telemetry) collectJobMetrics(_ context.Context, a *metrics.Recorder) error {
	for _, job := range t.parts.Scheduler.Stats() {
		a.Set("pgha_job_runs_total", float64(job.Runs), job.Name)
		a.Set("pgha_job_errors_total", float64(job.Errors), job.Name)
		a.Set("pgha_job_seconds_total", job.Total.Seconds(), job.Name)
		a.Set("pgha_job_running_seconds", job.Running.Seconds(), job.Name)
	}
	return nil
}

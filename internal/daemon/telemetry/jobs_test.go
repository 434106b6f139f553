package telemetry

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// sampleJobs returns three jobs that are faulty until the repair, and others that only look so.
func sampleJobs(repaired *atomic.Bool) []schedule.Job {
	broken := errors.New("broken")
	work := func(step func(context.Context)) func(context.Context) error {
		return func(ctx context.Context) error {
			for !repaired.Load() && poll.Sleep(ctx, 10*time.Minute) {
				step(ctx)
			}
			return nil
		}
	}
	failWhile := func(fails func() bool) func(context.Context) error {
		return func(context.Context) error {
			if fails() {
				return broken
			}
			return nil
		}
	}
	hang := work(func(context.Context) {})
	isBroken := func() bool { return !repaired.Load() }
	return []schedule.Job{
		{Name: "hangs", Every: time.Second, Run: hang},
		{Name: "fails", Every: time.Hour, Run: failWhile(isBroken)},
		{Name: "ends", Every: time.Hour, While: isBroken, Run: func(context.Context) error { return broken }},
		{Name: "long", Every: time.Second, Long: true, Run: hang},
		{Name: "advances", Every: time.Second, Run: work(stall.Advance)},
		{Name: "fails often", Every: time.Second, Run: failWhile(func() bool { return time.Now().Unix()%600 > 120 })},
	}
}

func TestFaultyJobsBecomeConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var repaired atomic.Bool
		s := schedule.New(slog.New(slog.DiscardHandler), sampleJobs(&repaired)...)
		go func() { _ = s.Run(t.Context()) }()
		var watch jobWatch
		faults := []string{"job_stuck//hangs", "job_failing//fails", "job_failing//ends"}
		for _, step := range []struct {
			name             string
			lasts            time.Duration
			outage, repaired bool
			want             []string
		}{
			{name: "an outage", lasts: time.Hour, outage: true},
			{name: "shortly after it", lasts: 14 * time.Minute},
			{name: "long after it", lasts: 2 * time.Minute, want: faults},
			{name: "hours later", lasts: 3 * time.Hour, want: faults},
			{name: "another outage", lasts: time.Minute, outage: true, want: faults},
			{name: "a day later", lasts: 21 * time.Hour, want: append(slices.Clone(faults), "job_stuck//long")},
			{name: "the repair", lasts: 11 * time.Minute, repaired: true},
		} {
			repaired.Store(step.repaired)
			for range step.lasts / jobWatchInterval {
				time.Sleep(jobWatchInterval)
				watch.observe(s.Stats(), func(api.Code) bool { return step.outage })
			}
			var got []string
			for _, c := range watch.conditions() {
				got = append(got, c.Key())
			}
			if !slices.Equal(got, step.want) {
				t.Errorf("%s: %q, want %q", step.name, got, step.want)
			}
		}
	})
}

func TestOutagesExplainJobFaults(t *testing.T) {
	has := func(code api.Code) func(*node.World, *api.Report) {
		return func(_ *node.World, r *api.Report) { r.Conditions = api.Conditions{code.New("", "")} }
	}
	for name, c := range map[string]struct {
		change         func(*node.World, *api.Report)
		stuck, failing bool
	}{
		"another faulty job": {has(api.CodeJobStuck), false, false},
		"a witness":          {func(_ *node.World, r *api.Report) { *r = api.Report{Role: cluster.RoleWitness} }, false, false},
		"no quorum":          {func(w *node.World, _ *api.Report) { w.ViewFresh = false }, true, true},
		"no primary":         {func(w *node.World, _ *api.Report) { w.View.Leader = "" }, true, true},
		"a restore":          {func(w *node.World, _ *api.Report) { w.Restoring = &api.Restoring{} }, true, true},
		"no PostgreSQL":      {func(_ *node.World, r *api.Report) { r.Postgres.Role = "" }, true, true},
		"fenced":             {func(_ *node.World, r *api.Report) { r.OutOfService = api.CodeFenced }, true, true},
		"a failed disk":      {has(api.CodeDiskFailed), true, true},
		"a full disk":        {has(api.CodeDiskLow), false, true},
		"no repository":      {func(w *node.World, _ *api.Report) { w.Backups = &api.Backups{On: true, Away: true} }, false, true},
	} {
		var w node.World
		w.ViewFresh, w.View.Leader = true, "n1"
		r := api.Report{Role: cluster.RoleData, Postgres: api.PostgresReport{Role: api.Replica}}
		c.change(&w, &r)
		stuck, failing := explainsJobFault(api.CodeJobStuck, w, r), explainsJobFault(api.CodeJobFailing, w, r)
		if stuck != c.stuck || failing != c.failing {
			t.Errorf("%s explains a stuck job: %t, a failing one: %t", name, stuck, failing)
		}
	}
}

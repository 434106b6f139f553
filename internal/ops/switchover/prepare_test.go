package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/ops"
)

func TestPreparation(t *testing.T) {
	for name, c := range map[string]struct {
		replay                            CatchUpResult
		err                               error
		unarchived, restartpoint, refused bool
		seconds                           int
		urgent                            bool
		want                              string
	}{
		"caught up":         {restartpoint: true},
		"archiving backlog": {unarchived: true},
		"older target":      {err: errors.New("unknown task"), want: "continuing without waiting"},
		"slow replay":       {replay: CatchUpResult{Backlog: 1 << 26}, restartpoint: true, want: "n2 has not caught up"},
		"long replay":       {replay: CatchUpResult{Backlog: 1 << 26}, seconds: 60, restartpoint: true, refused: true, want: "write less"},
		"but urgent":        {replay: CatchUpResult{Backlog: 1 << 26}, seconds: 60, urgent: true, restartpoint: true},
		"far behind":        {replay: CatchUpResult{Backlog: 1 << 31}, restartpoint: true, refused: true, want: "has yet to replay"},
		"paused":            {replay: CatchUpResult{Paused: true}, restartpoint: true, refused: true, want: "pg_wal_replay_resume"},
	} {
		var calls, output string
		record := func(format string, args ...any) { output += fmt.Sprintf(format, args...) }
		p := preparation{from: cluster.Member{Name: "n1"}, to: cluster.Member{Name: "n2"},
			steps:         &ops.Reporter{Printf: record, Detailf: record},
			isUrgent:      c.urgent,
			replaySeconds: func(context.Context) int { return c.seconds },
			isArchived:    func(context.Context) bool { return !c.unarchived },
			checkpoint: func(_ context.Context, m cluster.Member) error {
				calls += m.Name + " "
				return nil
			},
			catchUp: func(_ context.Context, req CatchUpRequest) (CatchUpResult, error) {
				if calls += "replay "; req.Wait > 15*time.Second {
					t.Errorf("%s: replay may take %s of one minute", name, req.Wait)
				}
				return c.replay, c.err
			},
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		err := p.run(ctx)
		cancel()
		if !strings.HasPrefix(calls, "replay n1") || strings.Contains(calls, "n1 replay n2") != c.restartpoint ||
			(err != nil) != c.refused || !strings.Contains(fmt.Sprint(output, err), c.want) {
			t.Errorf("%s: calls %q, output %q, error %v", name, calls, output, err)
		}
	}
}

// slowDisks simulates checkpoints. Each node begins with ten minutes of work, and clients add the share load of the time that passes.
type slowDisks struct {
	load      float64
	stuck     string
	startedAt map[string]time.Time
	calls     string
}

func (d *slowDisks) checkpoint(ctx context.Context, m cluster.Member) error {
	work := 10 * time.Minute
	if previous, ok := d.startedAt[m.Name]; ok {
		work = time.Duration(d.load * float64(time.Since(previous)))
	}
	d.startedAt[m.Name] = time.Now()
	d.calls += m.Name
	defer stall.Watch(ctx, func(context.Context) bool { return m.Name != d.stuck })()
	poll.Sleep(ctx, work)
	return ctx.Err()
}

func TestSlowCheckpoints(t *testing.T) {
	for name, c := range map[string]struct {
		disks     slowDisks
		isHurried bool
		timeout   time.Duration
		calls     string // P is the primary, and T the target
		givesUp   bool
	}{
		"idle":           {calls: "PTPT"},
		"busy":           {disks: slowDisks{load: 0.05}, calls: "PTPTPTP"},
		"overloaded":     {disks: slowDisks{load: 1}, calls: "PTPTP"},
		"hurried":        {isHurried: true, calls: "PP"},
		"time for one":   {timeout: 30 * time.Minute, calls: "PP"},
		"time for none":  {timeout: time.Minute, calls: "P", givesUp: true},
		"stuck primary":  {disks: slowDisks{stuck: "P"}, calls: "P", givesUp: true},
		"a stuck target": {disks: slowDisks{stuck: "T"}, calls: "PTP", givesUp: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var output string
			record := func(format string, args ...any) { output += fmt.Sprintf(format, args...) }
			c.disks.startedAt = map[string]time.Time{}
			p := preparation{from: cluster.Member{Name: "P"}, to: cluster.Member{Name: "T"}, isHurried: c.isHurried,
				steps: &ops.Reporter{Printf: record, Detailf: record}, checkpoint: c.disks.checkpoint,
				isArchived: func(context.Context) bool { return true },
				catchUp:    func(context.Context, CatchUpRequest) (CatchUpResult, error) { return CatchUpResult{}, nil },
			}
			ctx, stop := stall.WithLimit(t.Context(), ops.QuickStallLimit)
			defer stop()
			if c.timeout > 0 {
				ctx, stop = context.WithTimeout(ctx, c.timeout)
				defer stop()
			}
			err := errors.Join(p.run(ctx), ctx.Err())
			if err != nil || c.disks.calls != c.calls || strings.Contains(output, "continuing without") != c.givesUp {
				t.Errorf("%s: calls %s, output %q, error %v", name, c.disks.calls, output, err)
			}
		})
	}
}

func TestReplayIsAwaitedWhileItGains(t *testing.T) {
	for name, backlogs := range map[string][]uint64{"slow": {9, 8, 7, 6, 0}, "stuck": {9, 9}, "falls behind": {9, 8, 9}} {
		p := preparation{catchUp: func(context.Context, CatchUpRequest) (CatchUpResult, error) {
			next := backlogs[0]
			backlogs = backlogs[1:]
			return CatchUpResult{Backlog: next << 20}, nil
		}}
		p.waitForReplay(t.Context(), catchUpTimeout)
		if len(backlogs) > 0 {
			t.Errorf("%s: gave up before %v", name, backlogs)
		}
	}
}

func TestJudgeDeadline(t *testing.T) {
	for pages, want := range map[dirtyPages]string{100: "", 15000: "can be met", 45000: "may be missed with less than 1500 IOPS"} {
		got := pages.judgeDeadline(time.Minute)
		if !strings.Contains(got, want) || (got == "") != (want == "") || (pages.describeDelay(false) == nil) != (want == "") {
			t.Errorf("%d pages: %q, want %q", pages, got, want)
		}
	}
}

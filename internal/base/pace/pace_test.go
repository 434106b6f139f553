package pace

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// onBusyDisk returns a paced context whose disk always has one request, and answers it after latency.
func onBusyDisk(ctx context.Context, share Share, latency time.Duration, hasClients bool) context.Context {
	ctx = With(ctx, Options{Share: share, HasClients: func() bool { return hasClients }})
	start := time.Now()
	pacerOf(ctx).measure = func() counters {
		requests := time.Since(start) / latency
		return counters{1: {int64(requests), requests * latency}}
	}
	return ctx
}

func TestPartOfTimeAtWork(t *testing.T) {
	for _, c := range []struct {
		name       string
		share      Share
		latency    time.Duration
		hasClients bool
		percent    int
	}{
		{"no clients", Scheduled, 200 * time.Millisecond, false, 100},
		{"fast disk", Scheduled, time.Millisecond, true, 100},
		{"clients lose half of each turn", Scheduled, 4 * time.Millisecond, true, 20},
		{"saturated", Scheduled, 200 * time.Millisecond, true, 10},
		{"saturated, manual", Manual, 200 * time.Millisecond, true, 20},
		{"in the daemon", InDaemon, time.Millisecond, true, 3},
		{"in the daemon, no clients", InDaemon, time.Millisecond, false, 100},
		{"a long turn", Scheduled, maxRest, true, 50},
	} {
		synctest.Test(t, func(t *testing.T) {
			const requests = 1000
			ctx := onBusyDisk(t.Context(), c.share, c.latency, c.hasClients)
			for range requests {
				time.Sleep(c.latency)
				Yield(ctx)
			}
			worked := requests * c.latency
			if got := int(100 * worked / (worked + Rested(ctx))); got != c.percent {
				t.Errorf("%s: worked for %d %% of the time, want %d", c.name, got, c.percent)
			}
		})
	}
}

func TestCounters(t *testing.T) {
	const table = "8 0 sda 1 0 0 20 3 0 0 40 0 0 0\n8 16 sdb 5 0 0 60 7 0 0 80 0 0 0\n"
	sdb := unix.Mkdev(8, 16)
	own := disks{sdb: true}.parseCounters(table)
	if len(own) != 1 || own[sdb] != (counter{12, 140 * time.Millisecond}) {
		t.Errorf("one disk: %v", own)
	}
	if all := (disks{unix.Mkdev(0, 40): true}).parseCounters(table); len(all) != 2 {
		t.Errorf("a file system without a device: %v", all)
	}
	if lost := own.lossSince(counters{sdb: {1, time.Hour}}, time.Second); lost != 0 {
		t.Errorf("a counter that has wrapped around costs %s", lost)
	}
}

func startSleeper(t *testing.T, files ...*os.File) (pid int) {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	cmd.ExtraFiles = files
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return cmd.Process.Pid
}

func awaitStopped(t *testing.T, pid int, want bool) {
	t.Helper()
	wait.Until(t, "the state of the process", func() bool {
		stat, err := procstat.Read(pid)
		return err == nil && (stat.State == 'T') == want
	})
}

func TestCancelContinuesProgram(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	pid := startSleeper(t)
	Program(onBusyDisk(ctx, 1, 10*time.Millisecond, true), pid)
	awaitStopped(t, pid, true)
	cancel()
	awaitStopped(t, pid, false)
}

func TestGuardContinuesOnlyWhatWasPaced(t *testing.T) {
	paced, foreign := startSleeper(t), startSleeper(t)
	must.Succeed(t, unix.Kill(foreign, unix.SIGSTOP))
	awaitStopped(t, foreign, true)
	p := programs{roots: []int{foreign, paced}}
	p.stop()
	awaitStopped(t, paced, true)
	must.Succeed(t, p.guard.input.Close()) // as the death of this process would
	awaitStopped(t, paced, false)
	awaitStopped(t, foreign, true)
}

func TestOnlyOutputIsFlushed(t *testing.T) {
	dir := t.TempDir()
	open := func(name string, flag int) *os.File {
		path := filepath.Join(dir, name)
		must.Succeed(t, os.WriteFile(path, []byte(name), 0o600))
		f, err := os.OpenFile(path, flag, 0)
		must.Succeed(t, err)
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	pids := []int{startSleeper(t, open("in", os.O_RDONLY), open("out", os.O_WRONLY))}
	own := findDisks([]string{filepath.Join(dir, "out")})
	wait.Until(t, "only the output to be listed", func() bool {
		files := own.changedFiles(pids, time.Time{})
		return len(files) == 1 && files[0].size == int64(len("out"))
	})
	if files := own.changedFiles(pids, time.Now().Add(time.Hour)); len(files) > 0 {
		t.Errorf("unchanged files are listed: %v", files)
	}
}

package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestStopSendsSIGTERMFirst(t *testing.T) {
	p, logs := startProcess(t, testSpec(t, "trap 'echo bye; exit 3' TERM; echo ready; "+loopScript))
	waitOutput(t, logs, "ready")
	pid := p.Status().PID
	stopProcess(t, p)
	assertStates(t, p, Starting, Running, Stopping, Stopped)
	st := p.Status()
	if st.PID != 0 || st.LastExit == nil || !st.LastExit.Known || st.LastExit.Code != 3 || st.LastExit.PID != pid {
		t.Errorf("status after stop: %+v, exit %+v", st, st.LastExit)
	}
	if !logs.has("INFO worker/output: bye") {
		t.Errorf("last line of output is not in the log: %q", logs.output())
	}
	if _, err := os.Stat(p.spec.file(".pid")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("pid file after stop: %v", err)
	}
	stopProcess(t, p) // idempotent
	assertStates(t, p, Starting, Running, Stopping, Stopped)
}

func TestStopKillsChildIgnoringSIGTERM(t *testing.T) {
	s := testSpec(t, "trap '' TERM; echo ready; "+loopScript)
	s.Grace = 100 * time.Millisecond
	p, logs := startProcess(t, s)
	waitOutput(t, logs, "ready")
	stopProcess(t, p)
	assertStates(t, p, Starting, Running, Stopping, Stopping, Stopped)
	if e := p.Status().LastExit; e == nil || e.Signal != syscall.SIGKILL || e.Code != -1 {
		t.Errorf("exit %+v, want by SIGKILL", e)
	}
}

func TestStopBySIGKILLSkipsSIGTERM(t *testing.T) {
	p, logs := startProcess(t, testSpec(t, "trap 'echo asked; exit' TERM; echo ready; "+loopScript))
	waitOutput(t, logs, "ready")
	if err := p.StopBy(t.Context(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	assertStates(t, p, Starting, Running, Stopping, Stopped)
	if e := p.Status().LastExit; e == nil || e.Signal != syscall.SIGKILL || logs.has("INFO worker/output: asked") {
		t.Errorf("exit %+v, want by SIGKILL alone", e)
	}
}

func TestStopContinuesAfterContextCancel(t *testing.T) {
	p, logs := startProcess(t,
		testSpec(t, "trap 'while [ ! -e "+filepath.Join(t.TempDir(), "never")+" ]; do sleep 0.05; done' TERM; echo ready; "+loopScript))
	waitOutput(t, logs, "ready")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.Stop(ctx); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "still stopping") {
		t.Fatalf("stop: %v", err)
	}
	if err := p.Start(t.Context()); !errors.Is(err, ErrStarted) {
		t.Errorf("start while stopping: %v", err)
	}
	if err := p.Kill("test"); err != nil {
		t.Fatal(err)
	}
	waitState(t, p, Stopped)
}

func TestStopOfAFrozenProcess(t *testing.T) {
	p, logs := startProcess(t, testSpec(t, "echo ready; "+loopScript))
	waitOutput(t, logs, "ready")
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	stopProcess(t, p)
	if e := p.Status().LastExit; e == nil || e.Signal != syscall.SIGTERM {
		t.Errorf("exit %+v, want by SIGTERM", e)
	}
}

func TestKillGroupLeavesNothing(t *testing.T) {
	for _, group := range []bool{true, false} {
		t.Run(fmt.Sprint(group), func(t *testing.T) {
			s := testSpec(t, `sh -c 'trap "" TERM; while :; do sleep 0.05; done' & echo $!; trap 'exit 0' TERM; echo ready; `+loopScript)
			s.KillGroup = group
			p, logs := startProcess(t, s)
			waitOutput(t, logs, "ready")
			other, err := strconv.Atoi(logs.output()[0])
			if err != nil {
				t.Fatal(err)
			}
			stopProcess(t, p)
			if isAlive(other) == group {
				t.Errorf("other member of the group alive: %v with KillGroup %v", !group, group)
			}
		})
	}
}

func TestRestartsUntilBudgetIsExhausted(t *testing.T) {
	s := testSpec(t, "echo one; echo boom >&2; exit 3")
	s.Restart.Budget.Failures = 2
	s.Restart.Budget.HalfLife = time.Hour
	s.Restart.GiveUp = true
	p, _ := startProcess(t, s)
	st := waitState(t, p, Failed)
	assertStates(t, p, Starting, Running, BackingOff, Starting, Running, BackingOff, Starting, Running, Failed)
	if want := "gave up after more than 2 failures: exit code 3; last output: one; boom"; st.Reason != want {
		t.Errorf("reason %q, want %q", st.Reason, want)
	}
	if st.Restarts != 2 {
		t.Errorf("%d restarts, want 2", st.Restarts)
	}
	wait.Until(t, "end of the loop", func() bool { return p.activeLoop() == nil })
	if err := p.Kill("x"); !errors.Is(err, ErrNotRunning) {
		t.Errorf("kill after giving up: %v", err)
	}
	mustStart(t, p) // Start resets the budget
	waitState(t, p, Failed)
	stopProcess(t, p)
	if st := p.Status(); st.State != Stopped {
		t.Errorf("state after stop: %v", st.State)
	}
}

func TestRetriesContinueInFailedState(t *testing.T) {
	flag := filepath.Join(t.TempDir(), "ok")
	s := testSpec(t, "[ -e "+flag+" ] || exit 1; "+loopScript)
	s.Restart.Budget = Budget{Failures: 1, HalfLife: time.Hour}
	p, _ := newProcess(t, s)
	ch, cancel := p.Subscribe()
	defer cancel()
	mustStart(t, p)
	for e := range ch {
		if e.To == Failed {
			break
		}
	}
	if err := os.WriteFile(flag, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a run that lasts", func() bool {
		st := p.Status()
		return st.State == Running && time.Since(st.Since) > 200*time.Millisecond
	})
}

func TestMissingProgram(t *testing.T) {
	s := testSpec(t, "")
	s.Path = "/nonexistent/program"
	s.Restart.Budget.Failures, s.Restart.GiveUp = 1, true
	p, _ := startProcess(t, s)
	st := waitState(t, p, Failed)
	if !strings.Contains(st.Reason, "start /nonexistent/program: no such file") {
		t.Errorf("reason %q", st.Reason)
	}
	assertStates(t, p, Starting, BackingOff, Starting, Failed)
}

func TestVerdictStop(t *testing.T) {
	s := testSpec(t, "exit 7")
	s.Exit = func(e ExitStatus) Verdict {
		if e.Code == 7 {
			return VerdictStop("seven is final")
		}
		return VerdictRestart
	}
	p, _ := startProcess(t, s)
	st := waitState(t, p, Failed)
	assertStates(t, p, Starting, Running, Failed)
	if st.Reason != "not restarted: seven is final (exit code 7)" {
		t.Errorf("reason %q", st.Reason)
	}
}

func TestBeforeErrorIsReportedAndRetried(t *testing.T) {
	s := testSpec(t, loopScript)
	var calls atomic.Int32
	s.Before = func(context.Context) error {
		if calls.Add(1) == 1 {
			return errors.New("config is bad")
		}
		return nil
	}
	p, _ := startProcess(t, s)
	waitState(t, p, Running)
	assertStates(t, p, Starting, BackingOff, Starting, Running)
	if r := p.Events()[1].Reason; !strings.Contains(r, "prepare: config is bad") {
		t.Errorf("reason %q", r)
	}
}

func TestStopInterruptsBefore(t *testing.T) {
	s := testSpec(t, loopScript)
	in := make(chan struct{})
	s.Before = func(ctx context.Context) error { close(in); <-ctx.Done(); return ctx.Err() }
	p, _ := startProcess(t, s)
	<-in
	stopProcess(t, p)
	assertStates(t, p, Starting, Stopping, Stopped)
}

func TestHealthGrace(t *testing.T) {
	s := testSpec(t, loopScript)
	var checks atomic.Int32
	s.Health = func(context.Context) error { checks.Add(1); return errors.New("not up yet") }
	s.HealthEvery, s.HealthFailures, s.HealthGrace = time.Millisecond, 1, time.Hour
	p, _ := startProcess(t, s)
	wait.Until(t, "some checks", func() bool { return checks.Load() > 5 })
	if st := p.Status(); st.State != Running || st.Health.Err != "not up yet" || st.Health.Since.IsZero() {
		t.Errorf("status %+v", st)
	}
	stopProcess(t, p)
	assertStates(t, p, Starting, Running, Stopping, Stopped)
}

func TestKillRestartSignal(t *testing.T) {
	s := testSpec(t, "trap 'echo usr1' USR1; echo ready; "+loopScript)
	s.Restart.MinBackoff, s.Restart.MaxBackoff = time.Hour, time.Hour // Kill and Restart must skip the backoff
	p, logs := startProcess(t, s)
	waitOutput(t, logs, "ready")
	if err := p.Signal(syscall.SIGUSR1); err != nil {
		t.Fatal(err)
	}
	waitOutput(t, logs, "usr1")
	first := p.Status().PID
	if err := p.Kill("test"); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "restart after kill", func() bool { st := p.Status(); return st.State == Running && st.PID != first && st.PID != 0 })
	second := p.Status().PID
	if err := p.Restart(t.Context(), "new config"); err != nil {
		t.Fatal(err)
	}
	st := p.Status()
	if st.State != Running || st.PID == second || st.Restarts != 2 {
		t.Errorf("status after restart %+v", st)
	}
	assertStates(t, p, Starting, Running, Starting, Running, Stopping, Starting, Running)
	if ev := p.Events(); ev[2].Reason != "killed: test" || ev[4].Reason != "restart: new config" {
		t.Errorf("reasons %q and %q", ev[2].Reason, ev[4].Reason)
	}
	stopProcess(t, p)
	if err := p.Signal(syscall.SIGUSR1); !errors.Is(err, ErrNotRunning) {
		t.Errorf("signal when stopped: %v", err)
	}
	if err := p.Restart(t.Context(), "from stopped"); err != nil || p.Status().State != Running {
		t.Errorf("restart of a stopped process: %v, %v", err, p.Status().State)
	}
}

func TestRestartReportsFailedStart(t *testing.T) {
	s := testSpec(t, loopScript)
	var bad atomic.Bool
	s.Before = func(context.Context) error {
		if bad.Load() {
			return errors.New("config is bad")
		}
		return nil
	}
	p, _ := startProcess(t, s)
	waitState(t, p, Running)
	bad.Store(true)
	if err := p.Restart(t.Context(), "test"); err == nil || !strings.Contains(err.Error(), "config is bad") {
		t.Errorf("restart: %v", err)
	}
}

func TestOnlyOneSupervisor(t *testing.T) {
	s := testSpec(t, loopScript)
	p, _ := startProcess(t, s)
	if err := p.Start(t.Context()); !errors.Is(err, ErrStarted) {
		t.Errorf("second start: %v", err)
	}
	other, _ := newProcess(t, s)
	if err := other.Start(t.Context()); !errors.Is(err, ErrLocked) {
		t.Errorf("start of another supervisor: %v", err)
	}
	if st := p.Status(); st.State != Running {
		t.Errorf("state of the first: %v", st.State)
	}
}

func TestParseLine(t *testing.T) {
	s := testSpec(t, "echo 'E bad'; printf unfinished; exit 1")
	s.Restart.Budget.Failures, s.Restart.GiveUp = 1, true
	s.ParseLine = func(line string) (slog.Level, string) {
		if msg, ok := strings.CutPrefix(line, "E "); ok {
			return slog.LevelError, msg
		}
		return slog.LevelDebug, line
	}
	p, logs := startProcess(t, s)
	waitState(t, p, Failed)
	for _, want := range []string{"ERROR worker/output: bad", "DEBUG worker/output: unfinished"} {
		if !logs.has(want) {
			t.Errorf("no %q in %q", want, logs.lines)
		}
	}
}

func TestMultilineRecords(t *testing.T) {
	s := testSpec(t, "printf 'one\ntwo\n more\n and more\nthree\n'; exit 1")
	s.Restart.Budget.Failures, s.Restart.GiveUp = 1, true
	s.Continues = func(lines []string, line string) bool { return lines[0] == "two" && line[0] == ' ' }
	s.ParseLine = func(text string) (slog.Level, string) {
		first, _, more := strings.Cut(text, "\n")
		if more {
			return slog.LevelWarn, first + "…"
		}
		return slog.LevelInfo, first
	}
	p, logs := startProcess(t, s)
	waitState(t, p, Failed)
	for _, want := range []string{"INFO worker/output: one", "WARN worker/output: two…",
		"DEBUG worker/output: two\n more\n and more", "INFO worker/output: three"} {
		if !logs.has(want) {
			t.Errorf("no %q in %q", want, logs.output())
		}
	}
	if got := len(logs.output()); got%4 != 0 {
		t.Errorf("%d records of output, want four for each start: %q", got, logs.output())
	}
}

func TestWaitingSubscribersAndRing(t *testing.T) {
	p, _ := newProcess(t, testSpec(t, loopScript))
	ch, cancel := p.Subscribe()
	p.SetWaiting("for etcd")
	p.SetWaiting("for etcd")
	since := p.Status().Since
	p.SetWaiting("for the leader")
	if st := p.Status(); st.State != Waiting || st.Reason != "for the leader" || st.Since != since {
		t.Errorf("status %+v", st)
	}
	mustStart(t, p)
	p.SetWaiting("too late")
	stopProcess(t, p)
	for _, want := range []State{Waiting, Waiting, Starting, Running, Stopping, Stopped} {
		if e := <-ch; e.To != want || e.Name != "worker" || e.At.IsZero() {
			t.Errorf("event %+v, want to %v", e, want)
		}
	}
	for i := range 2 * maxEvents {
		p.SetWaiting(strconv.Itoa(i))
	}
	ev := p.Events()
	if len(ev) != maxEvents || ev[len(ev)-1].Reason != strconv.Itoa(2*maxEvents-1) {
		t.Errorf("%d events, last %+v", len(ev), ev[len(ev)-1])
	}
	var last Event
	cancel()
	cancel() // idempotent
	for e := range ch {
		last = e
	}
	if last != ev[len(ev)-1] {
		t.Errorf("a slow subscriber's last event is %+v, want the newest", last)
	}
}

func TestSparedChildIsKilledLater(t *testing.T) {
	s := testSpec(t, loopScript)
	var questions atomic.Int32
	var hung atomic.Bool
	s.Health = func(context.Context) error { return errors.New("slow") }
	s.HealthSpare = func(time.Duration) bool {
		questions.Add(1)
		return !hung.Load()
	}
	s.HealthEvery, s.HealthFailures, s.HealthGrace = time.Millisecond, 2, time.Nanosecond
	p, _ := startProcess(t, s)
	wait.Until(t, "the child to be spared repeatedly", func() bool { return questions.Load() > 3 })
	assertStates(t, p, Starting, Running)
	pid := p.Status().PID
	hung.Store(true)
	wait.Until(t, "the child to be killed", func() bool { return !isAlive(pid) })
}

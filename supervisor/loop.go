package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

type opcode int

const (
	opStop opcode = iota
	opDetach
	opKill
	opSignal
	opRestart
)

// command is a request to the loop.
type command struct {
	op        opcode
	reason    string
	sig       syscall.Signal
	reply     chan error // accepted or not
	restarted chan error // opRestart: the outcome
}

// intent selects the loop's next step after the child exits.
type intent int

const (
	intentRun     intent = iota // decide by verdict and budget
	intentStop                  // stop supervising
	intentRestart               // start again at once
	intentReplace               // the child is a leftover: terminate the next leftover, or start
	intentAdopt                 // newLoop only: adopt a leftover or do nothing
)

// loop supervises a process from Start to Stop. Its goroutine owns all fields except the channels and tail.
type loop struct {
	p    *Process
	cmds chan command
	done chan struct{}
	tail *tail
	lock *os.File

	ctx    context.Context // cancels Before and Health
	cancel context.CancelFunc

	child         *child // nil when none runs
	intent        intent
	toReplace     []leftover // terminated before the first start
	beforeResult  chan error // non-nil while Before runs
	started       bool       // there has been a start or an adoption
	hungReason    string     // set if failed health checks killed the child
	restartReason string     // for intentRestart
	budget        budget
	timer         *time.Timer // back-off, or grace when Stopping
	waiters       []chan error
	finished      bool

	health    healthMonitor
	healthRes chan healthResult
}

// newLoop takes the lock and finds leftovers. On error it releases everything. It returns nil for intentAdopt if there is nothing
// to adopt.
func newLoop(p *Process, want intent) (*loop, error) {
	lk, err := acquireLockFile(p.spec)
	if err != nil {
		return nil, err
	}
	found, err := findLeftovers(p.spec, p.log)
	if err != nil {
		return nil, errors.Join(err, lk.Close())
	}
	adopt := want != intentStop && len(found) == 1 && found[0].action == actAdopt
	if want == intentAdopt {
		if !adopt {
			for _, stale := range found {
				stale.release()
			}
			return nil, lk.Close()
		}
		want = intentRun
	}
	l := &loop{
		p: p, lock: lk, intent: want,
		cmds: make(chan command), done: make(chan struct{}), healthRes: make(chan healthResult, 1),
		tail: newTail(p.spec, p.log), timer: time.NewTimer(time.Hour),
	}
	l.timer.Stop()
	l.ctx, l.cancel = context.WithCancel(context.Background())
	if adopt {
		l.child = found[0].child
		l.child.adopted = true
		p.log.Info("adopting a process", "pid", l.child.pid, "reason", found[0].reason)
		if !found[0].recorded {
			l.savePIDFile(l.child)
		}
	} else {
		l.toReplace = found
	}
	return l, nil
}

// initialize runs the first step before the goroutine starts, so that an adoption is visible as soon as Start returns.
func (l *loop) initialize() {
	l.tail.poll(false)
	if c := l.child; c != nil {
		l.child = nil
		l.attach(c, fmt.Sprintf("adopted pid %d", c.pid))
		return
	}
	l.advance()
}

// advance terminates the next leftover or, if none remains, acts on the intent.
func (l *loop) advance() {
	if len(l.toReplace) > 0 {
		old := l.toReplace[0]
		l.toReplace = l.toReplace[1:]
		l.child = old.child
		if l.intent != intentStop {
			l.intent = intentReplace
		}
		l.p.update(func(s *Status) { s.PID, s.Adopted, s.StartedAt = old.pid, true, old.startedAt })
		if err := old.watch(); err != nil {
			l.p.log.Warn("cannot watch a leftover process", "pid", old.pid, "err", err)
		}
		sig := l.p.spec.ReplaceSignal
		if l.intent == intentStop {
			sig = l.p.spec.StopSignal
		}
		l.terminate(sig, fmt.Sprintf("terminating leftover pid %d: %s", old.pid, old.reason))
		return
	}
	if l.intent == intentStop {
		l.finish(Stopped, "stopped")
		return
	}
	l.intent = intentRun
	l.prepare("")
}

func (l *loop) run() {
	for !l.finished {
		var exited chan ExitStatus
		if l.child != nil {
			exited = l.child.exited
		}
		select {
		case c := <-l.cmds:
			c.reply <- l.handleCommand(c)
		case err := <-l.beforeResult:
			l.beforeResult = nil
			l.launch(err)
		case st := <-exited:
			l.handleExit(st)
		case <-l.timer.C:
			l.handleTimer()
		case <-l.health.due():
			l.checkHealth()
		case r := <-l.healthRes:
			l.handleHealthResult(r)
		}
	}
	close(l.done)
}

// send hands c to the loop and waits until it has been accepted or refused.
func (l *loop) send(c command) error {
	c.reply = make(chan error, 1)
	select {
	case l.cmds <- c:
		return <-c.reply
	case <-l.done:
		return ErrNotRunning
	}
}

func (l *loop) handleCommand(c command) error {
	switch c.op {
	case opStop:
		l.stop(c.sig)
	case opDetach:
		reason := "detached"
		if l.child != nil {
			reason = fmt.Sprintf("detached, pid %d is left running", l.child.pid)
		}
		l.finish(Stopped, reason)
	case opRestart:
		l.restart(c)
	case opKill:
		if l.child == nil {
			return ErrNotRunning
		}
		l.p.log.Warn("killing", "pid", l.child.pid, "reason", c.reason)
		if err := l.child.signal(syscall.SIGKILL); err != nil {
			return err
		}
		if l.intent == intentRun {
			l.intent, l.restartReason = intentRestart, "killed: "+c.reason
		}
	case opSignal:
		if l.child == nil {
			return ErrNotRunning
		}
		return l.child.signal(c.sig)
	}
	return nil
}

func (l *loop) stop(sig syscall.Signal) {
	previous := l.intent
	l.intent = intentStop
	switch {
	case previous == intentStop:
	case l.child != nil && previous != intentRun: // already terminating
		l.p.setState(Stopping, "stop requested")
	case l.child != nil:
		l.terminate(sig, "stop requested")
	case l.beforeResult != nil:
		l.cancel() // launch finishes the stop once Before returns
		l.p.setState(Stopping, "stop requested")
	default:
		l.finish(Stopped, "stopped")
	}
}

func (l *loop) restart(c command) {
	if l.intent == intentStop {
		c.restarted <- errors.New("the process is being stopped")
		return
	}
	l.waiters = append(l.waiters, c.restarted)
	switch {
	case l.child == nil && l.beforeResult == nil:
		l.prepare("restart: " + c.reason)
	case l.child != nil && l.intent == intentRun:
		l.intent, l.restartReason = intentRestart, "restart: "+c.reason
		l.terminate(l.p.spec.StopSignal, "restart: "+c.reason)
	}
	// Otherwise a start is under way already.
}

// terminate sends sig to the child and starts the grace period, after which it is killed.
func (l *loop) terminate(sig syscall.Signal, reason string) {
	l.p.setState(Stopping, reason)
	l.timer.Reset(l.p.spec.Grace)
	err := l.child.signal(sig)
	if err == nil && sig != syscall.SIGKILL {
		// A frozen process would not see the signal.
		err = l.child.signal(syscall.SIGCONT)
	}
	if err != nil && !errors.Is(err, unix.ESRCH) {
		l.p.setState(Stopping, reason+"; "+err.Error())
	}
}

// handleTimer restarts the child after the backoff, or kills it after the grace period.
func (l *loop) handleTimer() {
	if l.child == nil {
		if l.beforeResult == nil && l.intent == intentRun {
			l.prepare("")
		}
		return
	}
	reason := fmt.Sprintf("still alive after %v, killing pid %d", l.p.spec.Grace, l.child.pid)
	if err := l.child.signal(syscall.SIGKILL); err != nil && !errors.Is(err, unix.ESRCH) {
		reason += "; " + err.Error()
	}
	l.p.setState(Stopping, reason)
}

// prepare runs Before, if set, and then launches the child.
func (l *loop) prepare(reason string) {
	l.timer.Stop()
	l.p.setState(Starting, reason)
	before := l.p.spec.Before
	if before == nil {
		l.launch(nil)
		return
	}
	ch, ctx := make(chan error, 1), l.ctx
	l.beforeResult = ch
	go func() { ch <- before(ctx) }()
}

// launch starts the child. err is the result of Before.
func (l *loop) launch(err error) {
	if l.intent == intentStop {
		l.finish(Stopped, "stopped")
		return
	}
	l.intent = intentRun
	if err != nil {
		l.handleFailure(fmt.Sprintf("prepare: %v", err))
		return
	}
	c, err := l.spawn()
	if err != nil {
		l.handleFailure(err.Error())
		return
	}
	if l.started {
		l.p.update(func(s *Status) { s.Restarts++ })
	}
	l.savePIDFile(c)
	l.attach(c, fmt.Sprintf("pid %d", c.pid))
}

func (l *loop) savePIDFile(c *child) {
	if err := writePIDFile(l.p.spec, c); err != nil && c.isAlive() {
		// Keep the child running: a scan finds it without the file.
		l.p.log.Warn("cannot write pid file", "err", err)
	}
}

func (l *loop) spawn() (*child, error) {
	out, err := openOutput(l.p.spec)
	if err != nil {
		return nil, err
	}
	defer func() { _ = out.Close() }()
	l.tail.poll(true) // set the read offset before the child writes
	l.tail.clearRecent()
	return spawn(l.p.spec, out)
}

// attach makes c, started or adopted, the running child.
func (l *loop) attach(c *child, reason string) {
	l.child, l.hungReason, l.started = c, "", true
	if adj := l.p.spec.OOMScoreAdj; adj != nil {
		if err := setOOMScore(c.pid, *adj); err != nil && c.isAlive() {
			l.p.log.Warn("cannot protect the process from the OOM killer", "err", err)
		}
	}
	if err := c.watch(); err != nil {
		l.p.log.Error("cannot watch the process", "err", err)
	}
	l.health.reset(l.p.spec, c.startedAt)
	confined := observeConfinement(c)
	l.p.update(func(s *Status) {
		s.PID, s.Adopted, s.StartedAt = c.pid, c.adopted, c.startedAt
		s.Health, s.Confinement = HealthStatus{}, confined
	})
	l.p.setState(Running, reason)
	l.notifyWaiters(nil)
}

func (l *loop) handleExit(st ExitStatus) {
	c := l.child
	l.timer.Stop()
	l.health.stop()
	if l.p.spec.KillGroup {
		if err := killGroup(c, l.p.spec.Marker); err != nil {
			l.p.log.Warn("cannot kill the rest of the process group", "err", err)
		}
	}
	l.tail.poll(true)
	st.LastLog = l.tail.recentLines()
	c.release()
	l.child = nil
	if err := os.Remove(l.p.spec.file(".pid")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.p.log.Warn("cannot remove pid file", "err", err)
	}
	l.p.update(func(s *Status) {
		s.PID, s.Adopted, s.StartedAt = 0, false, time.Time{}
		s.LastExit, s.Confinement = &st, nil
	})

	switch l.intent {
	case intentReplace:
		l.advance()
	case intentStop:
		if len(l.toReplace) > 0 {
			l.advance()
			return
		}
		l.finish(Stopped, "stopped: "+st.String())
	case intentRestart:
		l.prepare(l.restartReason)
	case intentRun:
		l.handleUnexpectedExit(st)
	}
}

func (l *loop) handleUnexpectedExit(st ExitStatus) {
	reason := st.String()
	if st.Signal == syscall.SIGKILL {
		reason = "killed externally, by an operator or the kernel's OOM killer: " + reason
	}
	switch {
	case l.hungReason != "":
		reason = "hung, was killed: " + l.hungReason
	case l.p.spec.Exit != nil:
		if v := l.p.spec.Exit(st); v.Stop {
			l.finish(Failed, fmt.Sprintf("not restarted: %s (%s)", v.Reason, reason))
			return
		}
	}
	l.handleFailure(reason)
}

// handleFailure counts a failure and schedules the next attempt.
func (l *loop) handleFailure(reason string) {
	l.notifyWaiters(errors.New(reason))
	var wait time.Duration
	var exhausted bool
	l.budget, wait, exhausted = l.budget.recordFailure(l.p.spec.Restart, time.Now(), rand.Float64())
	switch {
	case exhausted && l.p.spec.Restart.GiveUp:
		l.finish(Failed, fmt.Sprintf("gave up after more than %d failures: %s", l.p.spec.Restart.Budget.Failures, reason))
		return
	case exhausted:
		l.p.setState(Failed, fmt.Sprintf("more than %d failures, next attempt in %v: %s",
			l.p.spec.Restart.Budget.Failures, wait.Round(time.Millisecond), reason))
	default:
		l.p.setState(BackingOff, fmt.Sprintf("restart in %v: %s", wait.Round(time.Millisecond), reason))
	}
	l.timer.Reset(wait)
}

// notifyWaiters sends the outcome to pending Restart calls.
func (l *loop) notifyWaiters(err error) {
	for _, w := range l.waiters {
		w <- err
	}
	l.waiters = nil
}

// finish ends the loop. A child that still runs is left alone.
func (l *loop) finish(to State, reason string) {
	l.finished = true
	l.timer.Stop()
	l.cancel()
	l.health.stop()
	l.tail.shutdown()
	if l.child != nil {
		l.child.release()
		l.child = nil
	}
	for _, stale := range l.toReplace {
		stale.release()
	}
	if err := l.lock.Close(); err != nil {
		l.p.log.Warn("cannot release the lock", "err", err)
	}
	l.notifyWaiters(errors.New(reason))
	l.p.update(func(s *Status) {
		s.PID, s.Adopted, s.StartedAt = 0, false, time.Time{}
		s.Health, s.Confinement = HealthStatus{}, nil
	})
	l.p.setState(to, reason)
}

package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Errors of the methods of Process, to be compared with errors.Is.
var (
	ErrStarted    = errors.New("already started")
	ErrNotRunning = errors.New("not running")
	// ErrLocked means that another process already supervises the same name.
	ErrLocked = errors.New("supervised by another process")
)

const (
	maxEvents     = 64
	subscriberBuf = 64
)

// Process is one supervised process. Its methods may be called from any
// goroutine.
type Process struct {
	spec Spec
	log  *slog.Logger

	lifecycle chan struct{} // semaphore held while starting or stopping supervision

	mu     sync.Mutex // guards the fields below
	loop   *loop      // most recent loop; may have finished
	status Status
	events []Event
	subs   map[chan Event]struct{}
}

// New checks spec and returns a process that is not started. Log records carry
// component=spec.Name. The error names everything that is wrong with spec.
func New(spec Spec, log *slog.Logger) (*Process, error) {
	spec, err := spec.withDefaults()
	if err != nil {
		return nil, err
	}
	return &Process{
		spec:      spec,
		log:       log.With("component", spec.Name),
		lifecycle: make(chan struct{}, 1),
		status:    Status{Name: spec.Name, Since: time.Now()},
		subs:      map[chan Event]struct{}{},
	}, nil
}

// Start begins supervision. A leftover of an earlier supervisor is adopted if it matches the Spec, and otherwise terminated
// first. Start returns once that is decided and the loop runs; Status shows whether the child comes up. ctx bounds only this
// call: supervision lasts until Stop or Detach.
//
// It fails with ErrStarted or ErrLocked, or if a leftover's ownership is unclear. No process has then been started or terminated.
func (p *Process) Start(ctx context.Context) error {
	_, err := p.start(ctx, intentRun)
	return err
}

// Adopt is like Start if a leftover can be adopted, and otherwise has no effect. It reports whether it adopted a process.
func (p *Process) Adopt(ctx context.Context) (bool, error) { return p.start(ctx, intentAdopt) }

// StopLeftover terminates the leftovers of an earlier supervisor and waits for them to exit, without starting a child. It fails
// like Start.
func (p *Process) StopLeftover(ctx context.Context) error {
	if _, err := p.start(ctx, intentStop); err != nil {
		return err
	}
	return p.Stop(ctx)
}

func (p *Process) start(ctx context.Context, want intent) (bool, error) {
	if err := p.lockLifecycle(ctx); err != nil {
		return false, fmt.Errorf("start %s: %w", p.spec.Name, err)
	}
	defer p.unlockLifecycle()
	if p.activeLoop() != nil {
		return false, fmt.Errorf("start %s: %w", p.spec.Name, ErrStarted)
	}
	l, err := newLoop(p, want)
	if err != nil {
		return false, fmt.Errorf("start %s: %w", p.spec.Name, err)
	}
	if l == nil {
		return false, nil
	}
	p.mu.Lock()
	p.loop = l
	p.status.Restarts, p.status.LastExit = 0, nil
	p.mu.Unlock()
	l.initialize()
	go l.run()
	return true, nil
}

// Stop sends StopSignal, kills the child after Grace, and waits for it to exit. If the process is not started, Stop only changes
// Waiting and Failed to Stopped. If ctx is done first, Stop returns its error and the shutdown continues.
func (p *Process) Stop(ctx context.Context) error { return p.StopBy(ctx, p.spec.StopSignal) }

// StopBy is like Stop but sends sig. SIGKILL keeps the child from running its shutdown logic.
func (p *Process) StopBy(ctx context.Context, sig syscall.Signal) error {
	if err := p.lockLifecycle(ctx); err != nil {
		return fmt.Errorf("stop %s: %w", p.spec.Name, err)
	}
	defer p.unlockLifecycle()
	l := p.activeLoop()
	if l == nil {
		if p.Status().State != Stopped {
			p.setState(Stopped, "stopped")
		}
		return nil
	}
	if err := l.send(command{op: opStop, sig: sig}); err != nil && !errors.Is(err, ErrNotRunning) {
		return fmt.Errorf("stop %s: %w", p.spec.Name, err)
	}
	select {
	case <-l.done:
	case <-ctx.Done():
		return fmt.Errorf("stop %s: the process is still %s: %w", p.spec.Name, p.Status().State, ctx.Err())
	}
	if p.Status().State == Failed { // it exited on its own just before
		p.setState(Stopped, "stopped")
	}
	return nil
}

// Detach ends the supervision and leaves the child running, to be adopted by the
// next Start, in this program or in another. It is a no-op when not started.
func (p *Process) Detach() error {
	_ = p.lockLifecycle(context.Background()) // cannot fail
	defer p.unlockLifecycle()
	l := p.activeLoop()
	if l == nil {
		return nil
	}
	if err := l.send(command{op: opDetach}); err != nil && !errors.Is(err, ErrNotRunning) {
		return fmt.Errorf("detach from %s: %w", p.spec.Name, err)
	}
	<-l.done
	return nil
}

// Kill sends SIGKILL. The child is restarted without backoff, and the exit does not count as a failure. It returns ErrNotRunning
// if there is no child.
func (p *Process) Kill(reason string) error {
	return p.sendCommand("kill", command{op: opKill, reason: reason})
}

// Signal sends sig to the child. It fails with ErrNotRunning when there is none.
func (p *Process) Signal(sig syscall.Signal) error {
	return p.sendCommand("signal", command{op: opSignal, sig: sig})
}

func (p *Process) sendCommand(verb string, c command) error {
	l := p.activeLoop()
	if l == nil {
		return fmt.Errorf("%s %s: %w", verb, p.spec.Name, ErrNotRunning)
	}
	if err := l.send(c); err != nil {
		return fmt.Errorf("%s %s: %w", verb, p.spec.Name, err)
	}
	return nil
}

// Restart stops the child like Stop and starts it again without backoff or counting a failure. It returns when the new child runs
// or has failed to start, in which case retries continue. A process that is not started is started. If ctx is done first, Restart
// returns its error and the restart continues.
func (p *Process) Restart(ctx context.Context, reason string) error {
	l := p.activeLoop()
	if l == nil {
		return p.Start(ctx)
	}
	restarted := make(chan error, 1)
	if err := l.send(command{op: opRestart, reason: reason, restarted: restarted}); err != nil {
		return fmt.Errorf("restart %s: %w", p.spec.Name, err)
	}
	var err error
	select {
	case err = <-restarted:
	case <-l.done:
		err = ErrNotRunning
		select {
		case err = <-restarted:
		default:
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("restart %s: %w", p.spec.Name, err)
	}
	return nil
}

// SetWaiting sets the state to Waiting with the given reason. It has no effect on a started process.
func (p *Process) SetWaiting(reason string) {
	_ = p.lockLifecycle(context.Background()) // cannot fail
	defer p.unlockLifecycle()
	if st := p.Status(); p.activeLoop() != nil || st.State == Waiting && st.Reason == reason {
		return
	}
	p.setState(Waiting, reason)
}

// Status returns a snapshot.
func (p *Process) Status() Status {
	p.mu.Lock()
	st, l := p.status, p.loop
	p.mu.Unlock()
	if st.LastExit != nil {
		last := *st.LastExit
		st.LastExit = &last
	}
	if l != nil {
		st.LastLog = l.tail.recentLines()
	}
	return st
}

// Events returns the last 64 changes of state, oldest first.
func (p *Process) Events() []Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.events)
}

// Subscribe returns a channel that receives every change of state from now on,
// and a function that ends the subscription and closes the channel. A receiver
// that falls more than 64 events behind loses the oldest.
func (p *Process) Subscribe() (<-chan Event, func()) {
	ch := make(chan Event, subscriberBuf)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.subs[ch] = struct{}{}
	return ch, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if _, ok := p.subs[ch]; ok {
			delete(p.subs, ch)
			close(ch)
		}
	}
}

// setState makes every state change. It is called by the loop or, while no loop runs, with the lifecycle lock held.
func (p *Process) setState(to State, reason string) {
	p.mu.Lock()
	e := Event{At: time.Now(), Name: p.spec.Name, From: p.status.State, To: to, Reason: reason}
	if p.status.State != to {
		p.status.Since = e.At
	}
	p.status.State, p.status.Reason = to, reason
	pid := p.status.PID
	p.events = append(p.events, e)
	if len(p.events) > maxEvents {
		p.events = p.events[1:]
	}
	for ch := range p.subs {
		select {
		case ch <- e:
			continue
		default:
		}
		select { // full, and we are the only sender: drop the oldest
		case <-ch:
		default:
		}
		ch <- e
	}
	p.mu.Unlock()
	level := slog.LevelInfo
	switch to {
	case Starting: // only the outcome is of interest
		level = slog.LevelDebug
	case Failed:
		level = slog.LevelError
	case BackingOff:
		level = slog.LevelWarn
	}
	p.log.Log(context.Background(), level, to.String(), "from", e.From.String(), "reason", reason, "pid", pid)
}

// update changes the rest of the status.
func (p *Process) update(f func(*Status)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.status)
}

// activeLoop returns the running loop, or nil.
func (p *Process) activeLoop() *loop {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.loop == nil {
		return nil
	}
	select {
	case <-p.loop.done:
		return nil
	default:
		return p.loop
	}
}

func (p *Process) lockLifecycle(ctx context.Context) error {
	select {
	case p.lifecycle <- struct{}{}: // even if ctx is done
		return nil
	default:
	}
	select {
	case p.lifecycle <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *Process) unlockLifecycle() { <-p.lifecycle }

// acquireLockFile ensures that no other process supervises the same name. The lock is released when the file is closed or this
// process exits.
func acquireLockFile(s Spec) (*os.File, error) {
	if err := os.MkdirAll(s.RunDir, 0o755); err != nil {
		return nil, fmt.Errorf("create run directory: %w", err)
	}
	f, err := os.OpenFile(s.file(".lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	for i := 0; ; i++ {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return f, nil
		}
		// If a supervisor was killed while forking, the fork holds the lock until it calls exec. Wait briefly for that.
		if !errors.Is(err, unix.EWOULDBLOCK) || i == 20 {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	_ = f.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrLocked
	}
	return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
}

package pace

import (
	"context"
	"os/exec"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
	"pgha/internal/base/procstat"
	"pgha/internal/base/stall"
)

const (
	// calmTime without a rest shows that the disk keeps up. Programs then run on while their writes are flushed, every calmTurn.
	calmTime = time.Second
	calmTurn = 100 * time.Millisecond
	// maxStop keeps a stopped program's connections from timing out. Its remaining writes are then flushed without a rest.
	maxStop = 15 * time.Second
)

// Program paces a process and its descendants, until ctx ends or release is called. Neither pgBackRest nor a recovery has a rate limit,
// so they are stopped during each rest. Never pass a process that clients wait for.
func Program(ctx context.Context, pid int) (release func()) {
	p := pacerOf(ctx)
	if p == nil {
		return func() {}
	}
	p.programs.add(pid)
	release = sync.OnceFunc(func() { p.programs.remove(pid) })
	context.AfterFunc(ctx, release) // a stopped process would not act on SIGTERM
	return release
}

// RunCommand is [exec.Cmd.Run] at the pace of ctx, if it has one. It reports progress to ctx, which should be the command's own context.
func RunCommand(ctx context.Context, cmd *exec.Cmd) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	defer stall.Watch(ctx, stall.Process(cmd.Process.Pid))()
	defer Program(ctx, cmd.Process.Pid)()
	return stall.Explain(ctx, cmd.Wait())
}

// pacePrograms counts the writeback of a turn as a part of it: in milliseconds, a program can write what takes the disk seconds.
func (p *pacer) pacePrograms(ctx context.Context) {
	var flushed time.Time
	lastRest := time.Now()
	for length := turn; poll.Sleep(ctx, length); {
		if !p.HasClients() {
			p.beginTurn()
			length = calmTurn
			continue
		}
		ended := time.Now()
		if time.Since(lastRest) < calmTime {
			p.programs.stop()
		}
		yield := func() bool {
			if rest := p.endTurn(); rest > 0 && time.Since(ended) < maxStop {
				p.programs.stop()
				p.rest(ctx, rest)
				lastRest = time.Now()
			}
			return ctx.Err() == nil && p.HasClients()
		}
		flushInParts(p.disks.changedFiles(p.programs.list(), flushed), yield)
		yield()
		flushed, length = ended, calmTurn
		if p.programs.resume() {
			length = turn
		}
	}
}

// programs are the processes of one job.
type programs struct {
	start   func() // called for the first one
	started sync.Once

	mu      sync.Mutex
	roots   []int
	stopped []int
	guard   guard
}

func (p *programs) add(root int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.roots = append(p.roots, root)
	p.started.Do(p.start)
}

func (p *programs) remove(root int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.roots = slices.DeleteFunc(p.roots, func(pid int) bool { return pid == root })
	p.resumeLocked()
	if len(p.roots) == 0 {
		p.guard.close()
	}
}

func (p *programs) list() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.listLocked()
}

func (p *programs) listLocked() (pids []int) {
	for _, root := range p.roots {
		pids = append(pids, procstat.Tree(root)...)
	}
	return pids
}

// stop is idempotent. It leaves out a process that someone else has stopped, so that resume does not continue it.
func (p *programs) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.stopped) > 0 {
		return
	}
	running := slices.DeleteFunc(p.listLocked(), func(pid int) bool {
		stat, err := procstat.Read(pid)
		return err != nil || stat.State == 'T'
	})
	if len(running) == 0 || p.guard.protect(running) != nil {
		return
	}
	for _, pid := range running {
		if prepareStop(pid) && unix.Kill(pid, unix.SIGSTOP) == nil {
			p.stopped = append(p.stopped, pid)
		}
	}
}

func (p *programs) resume() (wereStopped bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wereStopped = len(p.stopped) > 0
	p.resumeLocked()
	return wereStopped
}

func (p *programs) resumeLocked() {
	for _, pid := range p.stopped {
		_ = unix.Kill(pid, unix.SIGCONT) // it may have exited
	}
	p.stopped = nil
}

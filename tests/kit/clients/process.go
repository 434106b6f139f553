package clients

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// process is a running application.
type process struct {
	application
	id    int // marks its rows
	late  bool
	stdin io.Writer
	kill  func()
	done  chan struct{}
	log   *slog.Logger

	mu       sync.Mutex
	ready    bool
	acks     []ack
	requests map[string]requestState // by name
	output   []string                // all other lines, with their times
}

// ack is an acknowledged write. A failed write leaves a gap in the numbers.
type ack struct {
	number int
	at     time.Time
}

// start starts an application, which does not connect before release. A late process is released during the fault.
func (m *Matrix) start(ctx context.Context, a application, late bool) (*process, error) {
	m.started++
	ctx, cancel := context.WithCancel(ctx)
	p := &process{application: a, id: m.started, late: late, kill: cancel, done: make(chan struct{})}
	p.requests = map[string]requestState{}
	p.log = m.log.With("process", p.String())
	cmd := m.lab.Command(ctx, a.run[0], a.run[1:]...)
	cmd.Dir = a.dir
	cmd.Env = slices.Concat(cmd.Env, environment(), []string{"PROCESS=" + strconv.Itoa(p.id)})
	var err error
	p.stdin, err = cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", p, err)
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", p, err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", p, err)
	}
	go func() {
		defer close(p.done)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			p.record(lines.Text(), time.Now())
		}
		if err := cmd.Wait(); ctx.Err() == nil {
			p.record(fmt.Sprint("the process exited: ", err), time.Now())
		}
	}()
	return p, nil
}

func (p *process) String() string { return describe(p.client, p.route, p.late) }

func describe(client string, route Route, late bool) string {
	if late {
		return fmt.Sprintf("%s (%s, new process)", client, route)
	}
	return fmt.Sprintf("%s (%s)", client, route)
}

func (p *process) record(line string, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var number int
	_, err := fmt.Sscanf(line, "ack %d", &number)
	switch {
	case p.recordRequest(line):
	case err == nil:
		if len(p.acks) == 0 || at.Sub(p.acks[len(p.acks)-1].at) > time.Second {
			p.log.Info("first write after a pause")
		}
		p.acks = append(p.acks, ack{number, at})
	case line == "ready":
		p.ready = true
	default:
		p.log.Warn("output", "line", line)
		p.output = append(p.output, at.Format(time.StampMilli)+" "+line)
	}
}

// release lets the application make its first connection attempt.
func (p *process) release() error {
	if _, err := io.WriteString(p.stdin, "\n"); err != nil {
		return fmt.Errorf("release %s: %w", p, err)
	}
	return nil
}

func (p *process) stop() {
	p.kill()
	<-p.done
}

func (p *process) hasExited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *process) isReady() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ready
}

// writesSteadily reports whether the process has had steadyWrites successes in a row after since.
func (p *process) writesSteadily(since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return hasSteadyRun(p.acks, since)
}

// lastOutput returns the end of the process's errors.
func (p *process) lastOutput() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(p.output[max(0, len(p.output)-12):], "\n")
}

// steadyWrites exceeds the number of executions after which drivers prepare a statement. A client that then fails never counts as steady.
const steadyWrites = 12

func hasSteadyRun(acks []ack, since time.Time) bool {
	for i := steadyWrites; i <= len(acks); i++ {
		first, last := acks[i-steadyWrites], acks[i-1]
		if first.at.After(since) && last.number-first.number == steadyWrites-1 {
			return true
		}
	}
	return false
}

// longestGap returns the longest time without an acknowledged write that overlaps the period. It begins at from if no write precedes it.
func longestGap(acks []ack, from, to time.Time) time.Duration {
	var longest time.Duration
	previous := from
	for _, a := range acks {
		if a.at.After(from) {
			longest = max(longest, a.at.Sub(previous))
		}
		previous = a.at
	}
	return max(longest, to.Sub(previous))
}

package clients

import (
	"context"
	"fmt"
	"io"
	"strings"
)

// request is a line for an application that serves; the package comment lists the kinds.
type request struct{ name, kind, sql string }

type requestState string

// The states of a request. The application reports all but the first.
const (
	sent    requestState = "sent"
	started requestState = "started"
	done    requestState = "done"
	failed  requestState = "failed"
)

// serve starts an application that waits for requests.
func (m *Matrix) serve(ctx context.Context, a application) (*process, error) {
	p, err := m.start(ctx, a, false)
	if err != nil {
		return nil, err
	}
	if _, err := io.WriteString(p.stdin, "serve\n"); err != nil {
		return nil, fmt.Errorf("start %s: %w", p, err)
	}
	return p, nil
}

// send passes requests to the application, all at once.
func (p *process) send(requests ...request) error {
	var lines strings.Builder
	p.mu.Lock()
	for _, r := range requests {
		p.requests[r.name] = sent
		fmt.Fprintln(&lines, r.name, r.kind, r.sql)
	}
	p.mu.Unlock()
	if _, err := io.WriteString(p.stdin, lines.String()); err != nil {
		return fmt.Errorf("send to %s: %w: %s", p, err, p.lastOutput())
	}
	return nil
}

// begin sends requests and waits until each has its connection.
func (p *process) begin(ctx context.Context, requests ...request) error {
	if err := p.send(requests...); err != nil {
		return err
	}
	return await(ctx, startTimeout, "the start of the requests", []*process{p}, func(p *process) bool { return p.count(sent) == 0 })
}

// recordRequest notes a request's new state, and reports whether the line says nothing else. The caller holds p.mu.
func (p *process) recordRequest(line string) bool {
	words := strings.Fields(line)
	if len(words) < 2 || p.requests[words[1]] == "" {
		return false
	}
	state := requestState(words[0])
	if state == started || state == done || state == failed {
		p.requests[words[1]] = state
	}
	return state == started || state == done
}

func (p *process) count(state requestState) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.requests {
		if s == state {
			n++
		}
	}
	return n
}

func (p *process) hasAnsweredAll() bool { return p.count(sent) == 0 && p.count(started) == 0 }

func awaitAnswers(ctx context.Context, all ...*process) error {
	return await(ctx, startTimeout, "the end of the requests", all, (*process).hasAnsweredAll)
}

package haproxy

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ErrReloadFailed means that HAProxy rejected the new configuration and keeps running with the old configuration. Validate
// returns the reason.
var ErrReloadFailed = errors.New("haproxy rejected the new configuration and keeps running with the old one")

// Master is a client for the master process of an HAProxy started with -W and -S Socket.
type Master struct{ Socket string }

// Worker is a worker process.
type Worker struct {
	PID     int
	Old     bool // replaced by a reload; exits after its last session
	Reloads int  // since the worker started
}

// processList is the parsed output of "show proc".
type processList struct {
	reloads, failed int
	workers         []Worker
}

func (m Master) listProcesses(ctx context.Context) (processList, error) {
	response, err := sendCommand(ctx, m.Socket, "show proc")
	if err != nil {
		return processList{}, fmt.Errorf("list HAProxy's processes: %w", err)
	}
	p, err := parseProcesses(response)
	if err != nil {
		return processList{}, fmt.Errorf("list HAProxy's processes: %w", err)
	}
	return p, nil
}

var failedPattern = regexp.MustCompile(`\[failed: (\d+)\]`)

func parseProcesses(response string) (processList, error) {
	var p processList
	var master, old bool
	for line := range strings.Lines(response) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "#") {
			old = strings.Contains(line, "old workers")
			continue
		}
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		pid, err := strconv.Atoi(f[0])
		if err != nil {
			return processList{}, fmt.Errorf("no process id in %q", line)
		}
		reloads, err := strconv.Atoi(f[2])
		if err != nil {
			return processList{}, fmt.Errorf("no reload count in %q", line)
		}
		switch f[1] {
		case "master":
			master = true
			p.reloads = reloads
			if failed := failedPattern.FindStringSubmatch(line); failed != nil {
				p.failed, _ = strconv.Atoi(failed[1])
			}
		case "worker":
			p.workers = append(p.workers, Worker{PID: pid, Old: old, Reloads: reloads})
		}
	}
	if !master {
		return processList{}, fmt.Errorf("no master in %q", response)
	}
	return p, nil
}

// Reload makes HAProxy reread its configuration and waits until a new worker is serving. It returns ErrReloadFailed if HAProxy
// rejects the file. Existing sessions stay with the old worker. Call Runtime.SaveState first.
func (m Master) Reload(ctx context.Context) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		before, err := m.listProcesses(ctx)
		if err != nil {
			return fmt.Errorf("reload HAProxy: %w", err)
		}
		// The master may close the connection before it has answered.
		response, sendErr := sendCommand(ctx, m.Socket, "reload")
		switch parseReloadOutcome(response) {
		case reloadSucceeded:
			return nil
		case reloadRejected:
			return fmt.Errorf("reload HAProxy: %w", ErrReloadFailed)
		case reloadUnknown:
			return m.awaitReload(ctx, before, sendErr)
		}
		// Another reload is in progress, so ours did not start.
		select {
		case <-ctx.Done():
			return fmt.Errorf("reload HAProxy: another reload has not finished: %w", ctx.Err())
		case <-tick.C:
		}
	}
}

// reloadOutcome is the master's response to "reload".
type reloadOutcome int

const (
	reloadUnknown reloadOutcome = iota // before HAProxy 2.7, or connection closed
	reloadSucceeded
	reloadRejected
	reloadBusy // HAProxy 3.1 and later
)

func parseReloadOutcome(response string) reloadOutcome {
	switch first, rest, _ := strings.Cut(response, "\n"); strings.TrimSpace(first) {
	case "Success=1":
		return reloadSucceeded
	case "Success=0":
		if strings.Contains(rest, "reload is still in progress") {
			return reloadBusy
		}
		return reloadRejected
	}
	return reloadUnknown
}

// awaitReload polls the master's counters for the outcome of a reload.
func (m Master) awaitReload(ctx context.Context, before processList, sendErr error) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		current, err := m.listProcesses(ctx)
		switch {
		case err != nil:
			// The master is briefly unreachable while it re-executes itself.
		case current.failed > before.failed:
			return fmt.Errorf("reload HAProxy: %w", ErrReloadFailed)
		case current.reloads > before.reloads && hasNewWorker(before, current):
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("reload HAProxy: %w", errors.Join(ctx.Err(), sendErr, err))
		case <-tick.C:
		}
	}
}

func hasNewWorker(before, current processList) bool {
	known := map[int]bool{}
	for _, w := range before.workers {
		known[w.PID] = true
	}
	for _, w := range current.workers {
		if !w.Old && !known[w.PID] {
			return true
		}
	}
	return false
}

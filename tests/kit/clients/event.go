package clients

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// Event is a fault that meets all applications at once, while they are connected through [Matrix.FirstHost]. Only those with the
// floating address are always connected through the primary's host.
type Event struct {
	// OnlyClient, if set, leaves out the applications of all other clients.
	OnlyClient string
	// Prepare runs when all applications write, and Inject right after it.
	Prepare, Inject func() error
	// Silent means that the first host answers no packet after Inject. Run checks this.
	Silent bool
	// NewProcesses adds a second process of each application, which first connects right after Inject.
	NewProcesses bool
	// Observe is the time after Inject in which a client that has resumed may still fail again.
	Observe time.Duration
	// Patience is the time after that in which all clients must write steadily.
	Patience time.Duration
}

// Result is the effect of an event on one process.
type Result struct {
	Client     string
	Route      Route
	NewProcess bool

	Recovered bool
	Gap       time.Duration // the longest time without an acknowledged write; a lower bound unless Recovered
	Lost      int           // acknowledged writes that the database lacks
	WrongCopy string        // the process's copy of the sample row, if it differs
	Errors    string        // the last lines, with their times
}

// String names the process.
func (r Result) String() string { return describe(r.Client, r.Route, r.NewProcess) }

// startTimeout allows for dozens of interpreters that start on a busy machine.
const startTimeout = 3 * time.Minute

// Run starts the applications, injects the event once all of them write steadily, and stops them again. The caller undoes the fault.
func (m *Matrix) Run(ctx context.Context, e Event) ([]Result, error) {
	ctx, cancel := context.WithCancel(ctx) // ends the processes after an error
	defer cancel()
	running, err := m.startAll(ctx, e.OnlyClient, false)
	if err != nil {
		return nil, err
	}
	var late []*process
	if e.NewProcesses {
		if late, err = m.startAll(ctx, e.OnlyClient, true); err != nil {
			return nil, err
		}
	}
	if err := m.connectThroughFirstHost(ctx, running); err != nil {
		return nil, err
	}
	if err := e.Prepare(); err != nil {
		return nil, err
	}
	if err := m.endDiversion(ctx); err != nil {
		return nil, err
	}

	m.log.Info("the fault begins", "first_host", m.FirstHost())
	began := time.Now()
	if err := e.Inject(); err != nil {
		return nil, err
	}
	released := time.Now()
	if err := releaseAll(late); err != nil {
		return nil, err
	}
	observed := time.After(e.Observe)
	if e.Silent {
		if err := m.checkSilence(ctx); err != nil {
			return nil, err
		}
	}
	select {
	case <-ctx.Done():
	case <-observed:
	}
	all := slices.Concat(running, late)
	since := time.Now()
	isSteady := func(p *process) bool { return p.writesSteadily(since) }
	_ = await(ctx, e.Patience, "steady writes", all, isSteady) // the results name those that have not recovered
	ended := time.Now()
	for _, p := range all {
		p.stop()
	}

	data, err := m.readStored(ctx)
	if err != nil {
		return nil, err
	}
	var results []Result
	for _, p := range all {
		from := began
		if p.late {
			from = released
		}
		results = append(results, Result{
			Client: p.client, Route: p.route, NewProcess: p.late, Recovered: isSteady(p), Gap: longestGap(p.acks, from, ended),
			Lost: data.countLost(p.id, p.acks), WrongCopy: data.describeWrongCopy(p.id, p.acks), Errors: p.lastOutput(),
		})
	}
	return results, nil
}

// startAll starts one process of each application and waits until all have loaded their libraries.
func (m *Matrix) startAll(ctx context.Context, onlyClient string, late bool) ([]*process, error) {
	var all []*process
	for _, a := range m.applications {
		if onlyClient != "" && a.client != onlyClient {
			continue
		}
		p, err := m.start(ctx, a, late)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, await(ctx, startTimeout, "the start of the applications", all, (*process).isReady)
}

func releaseAll(all []*process) error {
	var errs []error
	for _, p := range all {
		errs = append(errs, p.release())
	}
	return errors.Join(errs...)
}

// await waits until each process satisfies ok or has exited. The error names those that do not satisfy it.
func await(ctx context.Context, timeout time.Duration, what string, all []*process, ok func(*process) bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return testbed.Until(ctx, what, func() error {
		var errs []error
		anyRunning := false
		for _, p := range all {
			if !ok(p) {
				errs = append(errs, fmt.Errorf("%s: %s", p, p.lastOutput()))
				anyRunning = anyRunning || !p.hasExited()
			}
		}
		if len(errs) > 0 && !anyRunning {
			return testbed.Permanent(errors.Join(errs...))
		}
		return errors.Join(errs...)
	})
}

// connectThroughFirstHost releases the processes and waits until they write steadily. New connections are diverted from then on.
func (m *Matrix) connectThroughFirstHost(ctx context.Context, all []*process) error {
	if err := m.divert(ctx, true); err != nil {
		return err
	}
	since := time.Now()
	if err := releaseAll(all); err != nil {
		return err
	}
	isSteady := func(p *process) bool { return p.writesSteadily(since) }
	return await(ctx, startTimeout, "steady writes before the fault", all, isSteady)
}

// endDiversion checks that the load balancer has both nodes and that the second host's address has no session, and opens that host again.
func (m *Matrix) endDiversion(ctx context.Context) error {
	if m.balancer != nil {
		probeCtx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		if err := testbed.Until(probeCtx, "the probes", m.balancer.checkPool); err != nil {
			return err
		}
	}
	second := m.secondHost()
	// On the host, a bypassed session has PostgreSQL's port whichever address its client has used. Only the client's socket tells.
	proxied, err := second.Run(ctx, "ss", "-Htn", "state", "established", "src", second.Addr().String(),
		"dst", lab.ClientAddr().String(), "sport", "!=", ":"+probePort, "sport", "!=", ":5442")
	if err != nil {
		return err
	}
	dialed, err := m.lab.Command(ctx, "ss", "-Htn", "state", "established",
		"dst", second.Addr().String(), "dport", "=", ":5432").Output()
	if err != nil {
		return err
	}
	sessions := proxied + string(dialed)
	if strings.TrimSpace(sessions) != "" {
		return fmt.Errorf("clients are connected through %s, where the fault would not reach them:\n%s", second.Name(), sessions)
	}
	return m.divert(ctx, false)
}

// divert keeps new connections away from the second host's own address, or stops doing so. On a busy machine, a client with a list
// would otherwise move there after a connection timeout.
func (m *Matrix) divert(ctx context.Context, on bool) error {
	var chain, pinned string
	if on {
		const format = "chain output { type filter hook output priority 0; ip daddr %s tcp dport 5432 reject with tcp reset; }"
		chain = fmt.Sprintf(format, m.secondHost().Addr())
		pinned = m.FirstHost()
	}
	if err := replaceTable(ctx, m.lab, "divert", chain); err != nil || m.balancer == nil {
		return err
	}
	return m.balancer.pin(ctx, pinned)
}

// checkSilence fails if a connection to the first host gets any answer. A failed ARP lookup, for example, would give clients an
// error after 3 s that they do not get in a cloud.
func (m *Matrix) checkSilence(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	conn, err := m.lab.Dial(ctx, "tcp", net.JoinHostPort(m.FirstHost(), "5432"))
	if err == nil {
		return errors.Join(fmt.Errorf("%s still accepts connections", m.FirstHost()), conn.Close())
	}
	var netErr net.Error
	if errors.As(err, &netErr) && netErr.Timeout() {
		return nil
	}
	return fmt.Errorf("%s is not silent: %w", m.FirstHost(), err)
}

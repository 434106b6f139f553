//go:build integration || full

package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// expectation says whether a fault must cause a failover.
type expectation string

const (
	expectFailover   expectation = "failover"
	expectNoFailover expectation = "no failover"
	expectEither     expectation = "either"
)

// trial is one run of a fault, with its clients and packet captures.
type trial struct {
	*cluster
	*testing.T
	seed             uint64
	history          *History
	primary          string // at the start of the trial
	replica          string
	clients          []*Client
	captures         map[string][]*Capture
	firstID          int64 // lowest row ID of the trial
	injectedAt       time.Duration
	clientsStoppedAt time.Duration
	announcedLoss    *announcedLoss // nil without a forced site move
}

// announcedLoss permits the loss of the rows that server acknowledged after a time.
type announcedLoss struct {
	server string
	after  time.Time
}

func (c *cluster) startTrial(t *testing.T, seed uint64) *trial {
	t.Helper()
	s, err := c.waitAllHealthy(timeoutContext(t, waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	r := &trial{cluster: c, T: t, seed: seed, history: NewHistory(), primary: s.Leader,
		replica: otherDataHost(s.Leader), captures: map[string][]*Capture{}}
	// IDs double as register values, so skip 0, the initial value.
	r.firstID = c.ids.Add(1)
	if _, err := c.execSQL(timeoutContext(t, time.Minute), s.Leader, Schema(numRegisters)...); err != nil {
		t.Fatal(err)
	}
	for _, h := range c.allDataHosts() {
		r.startCapture(h)
	}
	for _, h := range c.allDataHosts() {
		for i := range 2 {
			r.startClient(fmt.Sprintf("client %d of %s", i+1, h), r.mustTarget(h, readWritePort, c.Lab.Dial))
		}
		for _, from := range []string{h, "witness"} {
			r.startClient(fmt.Sprintf("prober of %s from %s", h, from), r.mustTarget(h, postgresPort, c.Host(from).Dial))
		}
	}
	r.waitForAllClients(0)
	return r
}

func otherDataHost(host string) string {
	if host == dataHosts[0] {
		return dataHosts[1]
	}
	return dataHosts[0]
}

func (r *trial) mustTarget(host string, port uint16, dial func(context.Context, string, string) (net.Conn, error)) Target {
	r.Helper()
	target, err := r.cluster.newTarget(host, port, dial)
	r.must(err)
	return target
}

func (r *trial) startClient(name string, target Target) {
	r.clients = append(r.clients, StartClient(name, target, r.history, &r.ids, r.seed+uint64(len(r.clients))))
}

func (r *trial) stopClients() {
	for _, c := range r.clients {
		c.Stop()
	}
	r.clients = nil
}

func (r *trial) startCapture(host string) {
	r.Helper()
	c, err := StartCapture(r.Host(host).InNetwork, postgresPort, r.history.At)
	r.must(err)
	r.captures[host] = append(r.captures[host], c)
	r.Cleanup(func() {
		r.stopClients() // a capture ends only when the traffic pauses
		_, _ = c.Stop()
	})
}

func (r *trial) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// waitFor polls f until it returns nil.
func (r *trial) waitFor(description string, f func() error) {
	r.Helper()
	r.must(testbed.Until(timeoutContext(r.T, waitTimeout), description, f))
}

// waitForAck waits until a matching row, sent through HAProxy after since, is acknowledged.
func (r *trial) waitForAck(description string, since time.Duration, match func(Op) bool) {
	r.Helper()
	findAck := func() error {
		last := ""
		for _, op := range slices.Backward(r.history.Ops()) {
			if op.Kind != Append || !op.Routed || op.Invoke < since {
				continue
			}
			if op.Outcome == Acknowledged && match(op) {
				return nil
			}
			last = op.Server + op.Err
		}
		return fmt.Errorf("none yet; last: %s", last)
	}
	wait := func() error { return testbed.Until(timeoutContext(r.T, waitTimeout), description, findAck) }
	r.must(safety.AwaitRecovery(wait, func(ctx context.Context) bool { return !r.hasRecentAck() && r.OwesWrites(ctx) }))
}

// hasRecentAck reports whether any row that was sent through HAProxy in the last minute is acknowledged.
func (r *trial) hasRecentAck() bool {
	since := r.history.Now() - time.Minute
	return slices.ContainsFunc(r.history.Ops(), func(op Op) bool {
		return op.Kind == Append && op.Routed && op.Invoke >= since && op.Outcome == Acknowledged
	})
}

// waitForWriteOn waits until server acknowledges a newly sent row.
func (r *trial) waitForWriteOn(server string) {
	r.Helper()
	r.waitForAck("a row taken by "+server, r.history.Now(), func(op Op) bool { return op.Server == server })
}

// waitForAllClients waits until every HAProxy client has an acknowledgement for a row sent after since.
func (r *trial) waitForAllClients(since time.Duration) {
	r.Helper()
	for _, c := range r.clients {
		if c.target.ViaHAProxy {
			r.waitForAck("a row of "+c.name, since, func(op Op) bool { return op.Client == c.name })
		}
	}
}

// holdFault sleeps until d has passed since the fault was injected.
func (r *trial) holdFault(d time.Duration) {
	timer := time.NewTimer(r.injectedAt + d - r.history.Now())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-r.Context().Done():
	}
}

func (r *trial) partition(a, b string) func() {
	r.must(r.Lab.Cut(a, b))
	return func() { r.must(r.Lab.Heal(a, b)) }
}

func (r *trial) powerOff(hosts ...string) {
	r.Helper()
	r.must(r.PowerOff(hosts...))
}

// powerOn boots a host and starts its daemon. The capture starts first, so that it misses no packet.
func (r *trial) powerOn(host string) {
	r.Helper()
	r.must(r.Host(host).PowerOn(r.Context()))
	if slices.Contains(r.allDataHosts(), host) {
		r.startCapture(host)
	}
	r.must(r.Bed.Run(r.Context(), host))
}

// signal sends sig to a host's matching processes, and fails the test if there are none.
func (r *trial) signal(host string, match func(lab.Proc) bool, sig syscall.Signal) {
	r.Helper()
	n, err := r.Host(host).SignalAll(match, sig)
	r.must(err)
	if n == 0 {
		r.Fatalf("no process of %s to send %v to", host, sig)
	}
	r.Logf("%v: sent to %d processes of %s", sig, n, host)
}

type trialResult struct {
	gap        time.Duration
	failedOver bool
}

// recordings holds the data collected during a trial.
type recordings struct {
	primary     string // at the end of the trial
	ops         []Op
	presentRows map[int64]bool // on the final primary
	terms       []PrimaryTerm
	sent        map[string][]Packet // by host
}

// finish waits for a healthy cluster, stops the clients and checks the invariants common to all trials: primary terms do not
// overlap, and each old primary was fenced in time.
func (r *trial) finish() recordings {
	r.Helper()
	s, err := r.waitAllHealthy(timeoutContext(r.T, waitTimeout))
	r.must(err)
	r.waitForAllClients(r.history.Now())
	r.clientsStoppedAt = r.history.Now()
	r.stopClients()
	rec := recordings{primary: s.Leader, ops: r.history.Ops(), sent: map[string][]Packet{}}
	rec.presentRows, err = r.readRowIDs(timeoutContext(r.T, time.Minute), s.Leader, r.firstID)
	r.must(err)
	if r.fixture != nil {
		r.fixture.Check(r.T, safety.LostCommits, s.Leader)
	}
	if unexpected := UnexpectedRows(rec.ops, rec.presentRows); len(unexpected) > 0 {
		safety.WrongHistory.Errorf(r.T, "%d refused rows are there: %v", len(unexpected), describeRows(rec.ops, unexpected))
	}
	rec.terms, err = PrimaryTerms(rec.ops)
	if err != nil {
		safety.SplitBrain.Errorf(r.T, "%v", err)
	}
	for host, captures := range r.captures {
		for _, c := range captures {
			packets, err := c.Stop()
			r.must(err)
			rec.sent[host] = append(rec.sent[host], packets...)
		}
		slices.SortStableFunc(rec.sent[host], func(a, b Packet) int { return int(a.At - b.At) })
	}
	if err := CheckFencing(rec.terms, rec.sent); err != nil {
		safety.SplitBrain.Errorf(r.T, "the gate was open for too long: %v", err)
	}
	return rec
}

// checkSynchronous verifies the guarantees of synchronous replication: no acknowledged row is lost,
// and the history is linearizable.
func (r *trial) checkSynchronous(rec recordings) {
	r.Helper()
	if lost := LostRows(rec.ops, rec.presentRows); len(lost) > 0 {
		safety.LostCommits.Errorf(r.T, "%d acknowledged rows are lost: %v", len(lost), describeRows(rec.ops, lost))
	}
	if err := CheckLinearizable(rec.ops, waitTimeout); errors.Is(err, errNotLinearizable) {
		safety.WrongHistory.Errorf(r.T, "%v", err)
	} else if err != nil {
		r.Error(err)
	}
}

// checkAnnouncedLoss verifies that a forced site move lost no more than it announced.
func (r *trial) checkAnnouncedLoss(rec recordings) {
	r.Helper()
	lost := LostRows(rec.ops, rec.presentRows)
	r.Logf("the forced move lost %d rows", len(lost))
	if err := CheckLostTail(rec.ops, lost, r.history.At(r.announcedLoss.after)); err != nil {
		safety.LostCommits.Errorf(r.T, "%v", err)
	}
	others := slices.DeleteFunc(slices.Clone(rec.ops), func(op Op) bool { return op.Server == r.announcedLoss.server })
	if lost := LostRows(others, rec.presentRows); len(lost) > 0 {
		safety.LostCommits.Errorf(r.T, "%d rows of the surviving site are lost: %v", len(lost), describeRows(others, lost))
	}
}

// finishSynchronous finishes a trial of a synchronous cluster, which may lose acknowledged rows only in a forced site move.
func (r *trial) finishSynchronous(expect expectation, maxGap time.Duration) trialResult {
	r.Helper()
	rec := r.finish()
	ops, terms, sent := rec.ops, rec.terms, rec.sent
	if r.announcedLoss != nil {
		r.checkAnnouncedLoss(rec)
	} else {
		r.checkSynchronous(rec)
	}
	res := trialResult{failedOver: slices.ContainsFunc(terms, func(term PrimaryTerm) bool { return term.Server != terms[0].Server })}
	if expect == expectFailover && len(terms) > 0 && rec.primary == terms[0].Server {
		r.Errorf("%s has taken the primary's role back; reigns: %v", rec.primary, describeTerms(terms))
	}
	if expect == expectNoFailover && res.failedOver || expect == expectFailover && !res.failedOver {
		r.Errorf("the primary was %s at first; reigns: %v; want: %s", r.primary, describeTerms(terms), expect)
	}
	var at time.Duration
	res.gap, at = LongestWriteGap(ops, r.injectedAt, r.clientsStoppedAt)
	if res.gap > maxGap {
		r.Errorf("no row was acknowledged for %s, more than %s", res.gap.Round(time.Millisecond), maxGap)
	}
	r.Logf("%d operations; %s; longest gap %s, %s after the fault began; packets seen: n1 %d, n2 %d", len(ops), describeTerms(terms),
		res.gap.Round(time.Millisecond), (at - r.injectedAt).Round(time.Millisecond), len(sent["n1"]), len(sent["n2"]))
	r.dumpRecordings(ops, sent)
	return res
}

func describeTerms(terms []PrimaryTerm) string {
	out := ""
	for i, term := range terms {
		if i > 0 {
			out += fmt.Sprintf(", %s later ", (term.FirstAck - terms[i-1].LastCall).Round(time.Millisecond))
		}
		out += fmt.Sprintf("%s on timeline %d", term.Server, term.Timeline)
	}
	return out
}

// describeRows formats up to five of the given rows.
func describeRows(ops []Op, ids []int64) []string {
	var out []string
	for _, op := range ops {
		if op.Kind == Append && slices.Contains(ids, op.ID) && len(out) < 5 {
			out = append(out, fmt.Sprintf("%d by %s at %s–%s: %s %s on timeline %d %s",
				op.ID, op.Client, op.Invoke, op.Return, op.Outcome, op.Server, op.Timeline, op.Err))
		}
	}
	return out
}

// dumpRecordings writes a failed trial's recordings next to the hosts' logs if PGHA_FAULTS_KEEP is set.
func (r *trial) dumpRecordings(ops []Op, sent map[string][]Packet) {
	if os.Getenv("PGHA_FAULTS_KEEP") == "" || !r.Failed() {
		return
	}
	f, err := os.Create(r.dir + "/history-" + fmt.Sprint(r.firstID))
	r.must(err)
	fmt.Fprintf(f, "began %s, fault at %s\n", r.history.start.Format(time.RFC3339Nano), r.injectedAt)
	for _, op := range ops {
		fmt.Fprintf(f, "%s %+v\n", r.history.start.Add(op.Return).Format("15:04:05.000000"), op)
	}
	for host, packets := range sent {
		for _, p := range packets {
			fmt.Fprintf(f, "%s %s %+v\n", r.history.start.Add(p.At).Format("15:04:05.000000"), host, p)
		}
	}
	r.must(errors.Join(f.Close()))
	r.Logf("recordings: %s; fault at %s", f.Name(), r.history.start.Add(r.injectedAt).Format("15:04:05.000"))
}

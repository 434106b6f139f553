package drill

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/gate/kernel"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

// These tasks run on the primary under test.
var (
	startTask = node.Task[api.DrillRequest, node.None]{Name: "drill-start"}
	faultTask = node.Task[faultRequest, node.None]{Name: "drill-fault", Timeout: stepTimeout}
	readTask  = node.Task[node.None, probeResult]{Name: "drill-read", Timeout: probeTimeout}
	stopTask  = node.Task[node.None, node.None]{Name: "drill-stop", Timeout: probeTimeout}
)

const (
	probeTimeout = 10 * time.Second
	maxIsolation = 2 * time.Minute
	// isolationDelay lets the task's response leave the host.
	isolationDelay = 500 * time.Millisecond
	// crashNoticeTime lets the daemon read about the crash in PostgreSQL's log.
	crashNoticeTime = 20 * time.Second
)

type faultRequest struct {
	Isolation time.Duration `json:"isolation"`
}

// probeResult counts time from the probe's start, because the hosts' clocks may differ. It is zero if the daemon has restarted.
type probeResult struct {
	Elapsed      time.Duration `json:"elapsed"`
	LastAnswered time.Duration `json:"last_answered"` // when that query was sent
	Commits      []int64       `json:"commits"`
}

// probe runs two clients on the primary's own host, where no network fault can hide a primary that still serves. The reader
// measures fencing: without its synchronous replica, even an unfenced primary would acknowledge no commit.
type probe struct {
	n *node.Node

	mu             sync.Mutex
	started        time.Time
	pendingFault   string
	reader, writer *client
	cancel         context.CancelFunc
}

// registerTasks registers the handlers that measure and disturb this node's primary.
func registerTasks(n *node.Node) {
	p := &probe{n: n, reader: &client{}, writer: &client{}, cancel: func() {}}
	startTask.Register(n, p.start)
	faultTask.Register(n, p.inject)
	readTask.Register(n, p.read)
	stopTask.Register(n, p.stop)
}

func (p *probe) start(ctx context.Context, req api.DrillRequest) (none node.None, err error) {
	if err := validate(req); err != nil {
		return none, err
	}
	self, err := p.n.Member(p.n.Config.Name)
	if err != nil {
		return none, err
	}
	config, err := sessionConfig(p.n, netip.AddrPortFrom(self.Addr, self.Ports.Postgres), self.Addr.String())
	if err != nil {
		return none, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel()
	running, cancel := context.WithTimeout(context.WithoutCancel(ctx), req.Timeout())
	reader, writer := &client{}, &client{}
	p.started, p.pendingFault = time.Now(), req.Fault
	p.reader, p.writer, p.cancel = reader, writer, cancel
	go writer.run(running, config, writeSQL, stepTimeout)
	go func() {
		defer cancel()
		reader.run(running, config, readSQL, probeTimeout)
	}()
	if err := reader.awaitAnswers(ctx); err != nil {
		return none, err
	}
	return none, writer.awaitAnswers(ctx)
}

// inject causes the fault once, even if the request is repeated.
func (p *probe) inject(ctx context.Context, req faultRequest) (none node.None, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fault := p.pendingFault
	p.pendingFault = ""
	switch {
	case p.started.IsZero():
		return none, cluster.Errorf(cluster.CodeConflict, "no drill is running on %s: repeat the command", p.n.Config.Name)
	case fault == api.DrillCrash:
		p.n.ExpectDrillFault(crashNoticeTime)
		return none, postgres.Kill(ctx, p.n.Config.Postgres.DataDir)
	case fault == api.DrillIsolate:
		d := min(req.Isolation, maxIsolation)
		if err := kernel.Isolate(nil, d); err != nil { // a later error could not be returned
			return none, err
		}
		p.n.ExpectDrillFault(isolationDelay + d)
		time.AfterFunc(isolationDelay, func() {
			if err := kernel.Isolate(clusterPorts(p.n.World()), d); err != nil {
				p.n.Log.Error("the drill cannot isolate this node", "err", err)
			}
		})
	}
	return none, nil
}

func (p *probe) read(context.Context, node.None) (probeResult, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	reads, writes := p.reader.history(), p.writer.history()
	if len(reads) == 0 || len(writes) == 0 {
		return probeResult{}, nil
	}
	last := max(reads[len(reads)-1].sent.Sub(p.started), writes[len(writes)-1].sent.Sub(p.started))
	return probeResult{Elapsed: time.Since(p.started), LastAnswered: last, Commits: rowIDs(writes)}, nil
}

func (p *probe) stop(context.Context, node.None) (node.None, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel()
	p.started, p.reader, p.writer = time.Time{}, &client{}, &client{}
	return node.None{}, kernel.RemoveIsolation()
}

// clusterPorts returns the ports of all members. Blocking only these spares SSH, whichever port it uses.
func clusterPorts(w node.World) (ports []uint16) {
	if w.Settings.DirectPort != 0 {
		ports = append(ports, w.Settings.DirectPort)
	}
	for _, m := range w.Members {
		for _, port := range m.Ports.All() {
			ports = append(ports, *port.Number)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

package heartbeatproc

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/gate"
	"pgha/internal/gate/heartbeat"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/supervisor"
)

// processVersion is incremented when an older heartbeat process must not keep running with a newer daemon. The process is then
// replaced, which takes less time than the write lease lasts.
const processVersion = "1"

const (
	// keyFetchInterval is the delay between requests for an unresponsive member's key. During startupPeriod, when other nodes may
	// be starting too, it is one second.
	keyFetchInterval = 10 * time.Second
	startupPeriod    = time.Minute
	// syncInterval is how often the process's setup is checked, in addition to triggered checks.
	syncInterval = 5 * time.Second
	maxGaps      = 200
	// minSaveInterval is the shortest time between two writes of the gap history.
	minSaveInterval = time.Minute
)

// KeyRequest asks a member for the key that authenticates heartbeats sent to it.
type KeyRequest struct {
	Asker string `json:"asker"`
}

// KeyResponse is the reply to a KeyRequest.
type KeyResponse struct {
	Key []byte `json:"key"`
}

// KeyTask fetches a member's heartbeat key for a data node. All data nodes know the cluster's secrets, so the caller need not
// prove which of them it is.
var KeyTask = node.Task[KeyRequest, KeyResponse]{Name: "contact-key", Timeout: 2 * time.Second, RunsOnWitness: true}

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Log    *slog.Logger
	Binary string // path of the installed binary
	// OnStatus passes the process's status to the gate. It is nil on a witness.
	OnStatus func(gate.HeartbeatStatus)
	// OOMScoreAdj is the process's oom_score_adj, or nil if it cannot be set.
	OOMScoreAdj *int
}

// Manager supervises and configures the heartbeat process.
type Manager struct {
	n       *node.Node
	deps    Deps
	process *supervisor.Process
	client  *heartbeat.Client
	wake    chan struct{}

	mu         sync.Mutex
	keys       map[string][]byte
	startedAt  time.Time
	lastReport heartbeat.Report
	history    api.Contact
	dirty      bool
	lastSave   time.Time
	longGaps   int // gaps long enough for a failover, since the daemon started
}

// New returns a Manager. It does not start the process.
func New(n *node.Node, deps Deps) (*Manager, error) {
	socket := filepath.Join(n.Paths.Run, "heart.sock")
	c := &Manager{n: n, deps: deps, client: heartbeat.NewClient(socket), wake: make(chan struct{}, 1),
		keys: map[string][]byte{}, startedAt: time.Now()}
	p, err := supervisor.New(supervisor.Spec{
		Name: "heart", Path: deps.Binary, Args: []string{"heart", processVersion, socket},
		// During an upgrade trial, the running binary is not the installed one.
		Image: "/proc/self/exe",
		// One thread is enough for a few packets, and the process should stay small.
		Env: append(slices.Clone(supervisor.PlainEnv), "GOMAXPROCS=1", "GOGC=50"), Dir: "/", Marker: n.State.ClusterID + "/heart",
		RunDir: n.Paths.Run, LogFile: filepath.Join(n.Paths.Log, "heart.log"),
		LogMax: 1 << 20, LogKeep: 1, ParseLine: heartbeat.ParseLogLine,
		OOMScoreAdj: deps.OOMScoreAdj, StopSignal: syscall.SIGTERM, Grace: 2 * time.Second,
		Restart: supervisor.RestartPolicy{MinBackoff: 10 * time.Millisecond, MaxBackoff: 5 * time.Second,
			Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
	}, deps.Log)
	if err != nil {
		return nil, fmt.Errorf("prepare the heartbeat process: %w", err)
	}
	c.process = p
	if err := fsx.ReadJSON(n.Paths.Contact(), &c.history); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("the heartbeat history is lost", "err", err)
		c.history = api.Contact{}
	}
	return c, nil
}

// Run supervises the heartbeat process until ctx ends, and leaves it running.
func (m *Manager) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { m.client.Run(ctx, m.onConnect, m.onReport) })
	t := time.NewTicker(syncInterval)
	defer t.Stop()
	var previous heartbeat.Membership
	for started := false; ; {
		if !started {
			err := m.process.Start(ctx)
			m.n.ProblemContext(ctx, api.CodeHeartbeat, err)
			started = err == nil
		}
		s, err := m.buildSetup()
		m.n.ProblemContext(ctx, api.CodeContact, err)
		m.mu.Lock()
		resend := m.lastReport.Problem != ""
		m.mu.Unlock()
		if err == nil && (resend || !reflect.DeepEqual(s, previous)) {
			previous = s
			m.client.SetMembership(s)
		}
		m.sendGateRevision(ctx)
		m.saveHistory(ctx)
		select {
		case <-ctx.Done():
			m.lastSave = time.Time{}
			m.saveHistory(context.WithoutCancel(ctx))
			return nil
		case <-m.wake:
		case <-t.C:
		}
	}
}

// sendGateRevision gives a witness's heartbeat process the revision of the gate record, as the gate does on a data node. Until
// then the process answers no gate owner.
func (m *Manager) sendGateRevision(ctx context.Context) {
	m.mu.Lock()
	known := m.lastReport.Status.Ready || m.lastReport.Problem == needsSetup
	m.mu.Unlock()
	client, err := m.n.Etcd()
	if known || m.deps.OnStatus != nil || err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	readAt := gate.SystemClock{}.Now()
	got, err := client.Get(ctx, m.n.GateKey())
	if err != nil {
		return // no quorum; the next pass retries
	}
	o := gate.HeartbeatConfig{At: readAt, ReadAt: readAt}
	if len(got.Kvs) > 0 {
		if r, err := gate.ParseRecord(got.Kvs[0].Value); err == nil && r.IsSealed() {
			return // an earlier process may have revoked a higher revision, of the next generation
		}
		o.Rev = got.Kvs[0].ModRevision
	}
	m.client.Configure(o)
}

// Detach leaves the heartbeat process running for the next daemon.
func (m *Manager) Detach() error {
	if m == nil {
		return nil
	}
	return m.process.Detach()
}

// Stop stops the heartbeat process when the node stops.
func (m *Manager) Stop(ctx context.Context) error {
	if m == nil {
		return nil
	}
	return m.process.Stop(ctx)
}

// Configure forwards the gate's configuration to the heartbeat process.
func (m *Manager) Configure(o gate.HeartbeatConfig) {
	o.Revoke = o.Revoke && !m.n.InOtherSite(o.Owner) // such an owner sends no heartbeats here
	m.client.Configure(o)
}

// needsSetup is a placeholder problem that causes the full setup to be sent.
const needsSetup = "the heart has just been met"

func (m *Manager) onConnect() {
	m.mu.Lock()
	m.lastReport = heartbeat.Report{Problem: needsSetup}
	m.mu.Unlock()
	m.triggerSync()
}

func (m *Manager) triggerSync() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// onReport handles a report from the heartbeat process.
func (m *Manager) onReport(r heartbeat.Report) {
	m.mu.Lock()
	m.lastReport = r
	for _, g := range r.Gaps {
		if slices.ContainsFunc(m.history.Gaps, func(known heartbeat.Gap) bool { return known.At.Equal(g.At) }) {
			continue // duplicate
		}
		m.history.Gaps, m.dirty = append(m.history.Gaps, g), true
		if g.For >= heartbeat.FailoverGap {
			m.longGaps++
		}
		m.n.Log.Info("no other member has answered this host for a while", "for", g.For.Round(time.Millisecond))
	}
	m.history.Gaps = slices.Clone(m.history.Gaps[max(0, len(m.history.Gaps)-maxGaps):])
	m.mu.Unlock()
	if m.deps.OnStatus != nil {
		m.deps.OnStatus(r.Status)
	} else if !r.Status.Ready { // see sendGateRevision
		m.triggerSync()
	}
}

// buildSetup returns the current addresses and keys for the heartbeat process.
func (m *Manager) buildSetup() (heartbeat.Membership, error) {
	secret, err := deriveSecret(m.n)
	if err != nil {
		return heartbeat.Membership{}, err
	}
	s := heartbeat.Membership{Self: m.n.Config.Name, Listen: netip.AddrPortFrom(m.n.Config.Address, m.n.Config.Ports.API), Secret: secret}
	if m.n.Config.Role == cluster.RoleData {
		s.PostgresPort = m.n.Config.Ports.Postgres
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, member := range m.n.World().Members {
		if m.isPeer(member) {
			s.Members = append(s.Members,
				heartbeat.Member{Name: member.Name, Addr: netip.AddrPortFrom(member.Addr, member.Ports.API), Key: m.keys[member.Name]})
		}
	}
	return s, nil
}

// isPeer excludes other sites: every listed peer must answer before an early failover, so a slow or cut link would delay it.
func (m *Manager) isPeer(member cluster.Member) bool {
	return member.Name != m.n.Config.Name && !m.n.InOtherSite(member.Name)
}

// saveHistory writes the gap history if it changed, at most once per minSaveInterval.
func (m *Manager) saveHistory(ctx context.Context) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.n.Config.Role != cluster.RoleData {
		return
	}
	if m.history.Since.IsZero() {
		m.history.Since, m.dirty = time.Now().UTC().Truncate(time.Second), true
	}
	if !m.dirty || time.Since(m.lastSave) < minSaveInterval {
		return
	}
	err := fsx.WriteJSON(m.n.Paths.Contact(), m.history, 0o600)
	m.lastSave, m.dirty = time.Now(), err != nil // retry: the next gap may be months away
	m.n.ProblemContext(ctx, api.CodeContactFile, err)
}

// Report returns the measured heartbeat gaps, or nil on a witness.
func (m *Manager) Report() *api.Contact {
	if m == nil || m.n.Config.Role != cluster.RoleData {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.history
	r.Gaps = slices.Clone(r.Gaps)
	r.Problem = m.lastReport.Problem
	if r.Problem == needsSetup {
		r.Problem = ""
	}
	return &r
}

// CollectMetrics sets the heartbeat metrics.
func (m *Manager) CollectMetrics(_ context.Context, a *metrics.Recorder) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	a.Set("pgha_contact_gaps_total", float64(m.longGaps))
	return nil
}

package contact

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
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
	"pgha/internal/base/poll"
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

// Host holds the dependencies that the daemon provides.
type Host struct {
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
	host    Host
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
func New(n *node.Node, host Host) (*Manager, error) {
	socket := filepath.Join(n.Paths.Run, "heart.sock")
	c := &Manager{n: n, host: host, client: heartbeat.NewClient(socket), wake: make(chan struct{}, 1),
		keys: map[string][]byte{}, startedAt: time.Now()}
	p, err := supervisor.New(supervisor.Spec{
		Name: "heart", Path: host.Binary, Args: []string{"heart", processVersion, socket},
		// During an upgrade trial, the running binary is not the installed one.
		Image: "/proc/self/exe",
		// One thread is enough for a few packets, and the process should stay small.
		Env: append(slices.Clone(supervisor.PlainEnv), "GOMAXPROCS=1", "GOGC=50"), Dir: "/", Marker: n.State.ClusterID + "/heart",
		RunDir: n.Paths.Run, LogFile: filepath.Join(n.Paths.Log, "heart.log"),
		LogMax: 1 << 20, LogKeep: 1, ParseLine: heartbeat.ParseLogLine,
		OOMScoreAdj: host.OOMScoreAdj, StopSignal: syscall.SIGTERM, Grace: 2 * time.Second,
		Restart: supervisor.RestartPolicy{MinBackoff: 10 * time.Millisecond, MaxBackoff: 5 * time.Second,
			Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
	}, host.Log)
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

// RegisterTasks registers the handler of KeyTask.
func RegisterTasks(n *node.Node) {
	KeyTask.Register(n, func(_ context.Context, req KeyRequest) (KeyResponse, error) {
		secret, err := deriveSecret(n)
		if err != nil || req.Asker == "" {
			return KeyResponse{}, errors.Join(err, cluster.ValidateNodeName(req.Asker))
		}
		return KeyResponse{Key: heartbeat.DeriveKey(secret, req.Asker)}, nil
	})
}

// deriveSecret derives a secret from the private key of this node's certificate, so it changes with that key.
func deriveSecret(n *node.Node) ([]byte, error) {
	b, err := n.PKI.Bundle(n.Config.Role.Own())
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, b.KeyPEM, nil, "pgha contact", sha256.Size)
}

// Run supervises the heartbeat process until ctx ends, and leaves it running.
func (c *Manager) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.client.Run(ctx, c.onConnect, c.onReport) })
	wg.Go(func() { c.fetchKeysLoop(ctx) })
	t := time.NewTicker(syncInterval)
	defer t.Stop()
	var previous heartbeat.Membership
	for started := false; ; {
		if !started {
			err := c.process.Start(ctx)
			c.n.ProblemContext(ctx, api.CodeHeartbeat, err)
			started = err == nil
		}
		s, err := c.buildSetup()
		c.n.ProblemContext(ctx, api.CodeContact, err)
		c.mu.Lock()
		resend := c.lastReport.Problem != ""
		c.mu.Unlock()
		if err == nil && (resend || !reflect.DeepEqual(s, previous)) {
			previous = s
			c.client.SetMembership(s)
		}
		c.sendGateRevision(ctx)
		c.saveHistory(ctx)
		select {
		case <-ctx.Done():
			c.lastSave = time.Time{}
			c.saveHistory(context.WithoutCancel(ctx))
			return nil
		case <-c.wake:
		case <-t.C:
		}
	}
}

// sendGateRevision gives a witness's heartbeat process the revision of the gate record, as the gate does on a data node. Until
// then the process answers no gate owner.
func (c *Manager) sendGateRevision(ctx context.Context) {
	c.mu.Lock()
	known := c.lastReport.Status.Ready || c.lastReport.Problem == needsSetup
	c.mu.Unlock()
	client, err := c.n.Etcd()
	if known || c.host.OnStatus != nil || err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	readAt := gate.SystemClock{}.Now()
	got, err := client.Get(ctx, c.n.GateKey())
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
	c.client.Configure(o)
}

// Detach leaves the heartbeat process running for the next daemon.
func (c *Manager) Detach() error {
	if c == nil {
		return nil
	}
	return c.process.Detach()
}

// Stop stops the heartbeat process when the node stops.
func (c *Manager) Stop(ctx context.Context) error {
	if c == nil {
		return nil
	}
	return c.process.Stop(ctx)
}

// Configure forwards the gate's configuration to the heartbeat process.
func (c *Manager) Configure(o gate.HeartbeatConfig) {
	o.Revoke = o.Revoke && !c.n.InOtherSite(o.Owner) // such an owner sends no heartbeats here
	c.client.Configure(o)
}

// needsSetup is a placeholder problem that causes the full setup to be sent.
const needsSetup = "the heart has just been met"

func (c *Manager) onConnect() {
	c.mu.Lock()
	c.lastReport = heartbeat.Report{Problem: needsSetup}
	c.mu.Unlock()
	c.triggerSync()
}

func (c *Manager) triggerSync() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// onReport handles a report from the heartbeat process.
func (c *Manager) onReport(r heartbeat.Report) {
	c.mu.Lock()
	c.lastReport = r
	for _, g := range r.Gaps {
		if len(c.history.Gaps) > 0 && !g.At.After(c.history.Gaps[len(c.history.Gaps)-1].At) {
			continue // duplicate
		}
		c.history.Gaps, c.dirty = append(c.history.Gaps, g), true
		if g.For >= heartbeat.FailoverGap {
			c.longGaps++
		}
		c.n.Log.Info("no other member has answered this host for a while", "for", g.For.Round(time.Millisecond))
	}
	c.history.Gaps = slices.Clone(c.history.Gaps[max(0, len(c.history.Gaps)-maxGaps):])
	c.mu.Unlock()
	if c.host.OnStatus != nil {
		c.host.OnStatus(r.Status)
	} else if !r.Status.Ready { // see sendGateRevision
		c.triggerSync()
	}
}

// buildSetup returns the current addresses and keys for the heartbeat process.
func (c *Manager) buildSetup() (heartbeat.Membership, error) {
	secret, err := deriveSecret(c.n)
	if err != nil {
		return heartbeat.Membership{}, err
	}
	s := heartbeat.Membership{Self: c.n.Config.Name, Listen: netip.AddrPortFrom(c.n.Config.Address, c.n.Config.Ports.API), Secret: secret}
	if c.n.Config.Role == cluster.RoleData {
		s.PostgresPort = c.n.Config.Ports.Postgres
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.n.World().Members {
		if c.isPeer(m) {
			s.Members = append(s.Members,
				heartbeat.Member{Name: m.Name, Addr: netip.AddrPortFrom(m.Addr, m.Ports.API), Key: c.keys[m.Name]})
		}
	}
	return s, nil
}

// isPeer excludes other sites: every listed peer must answer before an early failover, so a slow or cut link would delay it.
func (c *Manager) isPeer(m cluster.Member) bool {
	return m.Name != c.n.Config.Name && !c.n.InOtherSite(m.Name)
}

// fetchKeysLoop keeps the peers' keys current until ctx ends. A witness needs none.
func (c *Manager) fetchKeysLoop(ctx context.Context) {
	for c.n.Config.Role == cluster.RoleData {
		c.fetchKeys(ctx)
		delay := keyFetchInterval
		if time.Since(c.startedAt) < startupPeriod {
			delay = time.Second
		}
		if !poll.Sleep(ctx, delay) {
			return
		}
	}
}

// fetchKeys requests the keys that are missing or may be wrong.
func (c *Manager) fetchKeys(ctx context.Context) {
	var targets []cluster.Member
	c.mu.Lock()
	for _, m := range c.n.World().Members {
		if c.isPeer(m) && (c.keys[m.Name] == nil || slices.Contains(c.lastReport.StaleKeys, m.Name)) {
			targets = append(targets, m)
		}
	}
	c.mu.Unlock()
	for name, a := range KeyTask.RunOnMembers(ctx, c.n, targets, KeyRequest{Asker: c.n.Config.Name}) {
		if a.Err != nil { // the member is down, or its version has no heartbeats
			c.n.Log.Debug("no heartbeat key", "member", name, "err", a.Err)
			continue
		}
		c.mu.Lock()
		c.keys[name] = a.Value.Key
		c.mu.Unlock()
		c.triggerSync()
	}
}

// saveHistory writes the gap history if it changed, at most once per minSaveInterval.
func (c *Manager) saveHistory(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n.Config.Role != cluster.RoleData {
		return
	}
	if c.history.Since.IsZero() {
		c.history.Since, c.dirty = time.Now().UTC().Truncate(time.Second), true
	}
	if !c.dirty || time.Since(c.lastSave) < minSaveInterval {
		return
	}
	err := fsx.WriteJSON(c.n.Paths.Contact(), c.history, 0o600)
	c.lastSave, c.dirty = time.Now(), err != nil // retry: the next gap may be months away
	c.n.ProblemContext(ctx, api.CodeContactFile, err)
}

// Report returns the measured heartbeat gaps, or nil on a witness.
func (c *Manager) Report() *api.Contact {
	if c == nil || c.n.Config.Role != cluster.RoleData {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.history
	r.Gaps = slices.Clone(r.Gaps)
	if r.Problem = c.lastReport.Problem; r.Problem == needsSetup {
		r.Problem = ""
	}
	return &r
}

// CollectMetrics sets the heartbeat metrics.
func (c *Manager) CollectMetrics(_ context.Context, a *metrics.Recorder) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.Set("pgha_contact_gaps_total", float64(c.longGaps))
	return nil
}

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
	"pgha/internal/gate"
	"pgha/internal/gate/heartbeat"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/supervisor"
)

// generation is raised when a heart of an earlier version may not go on beside a newer
// daemon: it is replaced then. Its gate's promise is longer than that takes.
const generation = "1"

const (
	// keysEvery is the pause between two questions for the key of a member that is mute. In
	// the first keysSoon of a daemon, in which others start too, it asks all the time.
	keysEvery = 10 * time.Second
	keysSoon  = time.Minute
	// lookEvery is the pause between two looks whether the heart has to be told anything new,
	// beside those that something gives cause for.
	lookEvery = 5 * time.Second
	// gapsKept is how many are kept.
	gapsKept = 200
	// keepEvery is the shortest time between two writes of them.
	keepEvery = time.Minute
)

// KeyRequest asks a member for the key of questions to it.
type KeyRequest struct {
	Asker string `json:"asker"`
}

// KeyAnswer has it.
type KeyAnswer struct {
	Key []byte `json:"key"`
}

// KeyTask is what a data node asks each other member for. All data nodes know the
// cluster's secrets, so that none has to prove which of them it is.
var KeyTask = node.Task[KeyRequest, KeyAnswer]{Name: "contact-key", Timeout: 2 * time.Second, RunsOnWitness: true}

// Host is what the package is given of this node.
type Host struct {
	Log     *slog.Logger
	Program string // the installed one
	// Heard takes news for the gate; nil on a witness.
	Heard func(gate.News)
	// OOM is the heart's score for the OOM killer, nil where it cannot be set.
	OOM *int
}

// Contact keeps a member's heart.
type Contact struct {
	n       *node.Node
	host    Host
	process *supervisor.Process
	client  *heartbeat.Client
	wake    chan struct{}

	mu    sync.Mutex
	keys  map[string][]byte
	began time.Time
	last  heartbeat.Report
	kept  api.Contact
	dirty bool
	wrote time.Time
	lost  int // gaps that would have been failovers, since the daemon has started
}

// New prepares the heart, and starts nothing.
func New(n *node.Node, host Host) (*Contact, error) {
	socket := filepath.Join(n.Paths.Run, "heart.sock")
	c := &Contact{n: n, host: host, client: heartbeat.NewClient(socket), wake: make(chan struct{}, 1), keys: map[string][]byte{}, began: time.Now()}
	p, err := supervisor.New(supervisor.Spec{
		Name: "heart", Path: host.Program, Args: []string{"heart", generation, socket},
		// The installed program is another one while this one is on trial.
		Image: "/proc/self/exe",
		// One thread is enough for a few packets, and small is what it should stay.
		Env: append(slices.Clone(supervisor.PlainEnv), "GOMAXPROCS=1", "GOGC=50"), Dir: "/", Marker: n.State.ClusterID + "/heart",
		RunDir: n.Paths.Run, LogFile: filepath.Join(n.Paths.Log, "heart.log"), LogMax: 1 << 20, LogKeep: 1, ParseLine: heartbeat.ParseLine,
		OOMScoreAdj: host.OOM, StopSignal: syscall.SIGTERM, Grace: 2 * time.Second,
		Restart: supervisor.RestartPolicy{MinBackoff: 10 * time.Millisecond, MaxBackoff: 5 * time.Second, Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
	}, host.Log)
	if err != nil {
		return nil, fmt.Errorf("prepare the heart: %w", err)
	}
	c.process = p
	if err := fsx.ReadJSON(n.Paths.Contact(), &c.kept); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn("what was measured of contact is lost", "err", err)
		c.kept = api.Contact{}
	}
	return c, nil
}

// Serve has this node answer those who ask for its key.
func Serve(n *node.Node) {
	KeyTask.Register(n, func(_ context.Context, req KeyRequest) (KeyAnswer, error) {
		secret, err := secretOf(n)
		if err != nil || req.Asker == "" {
			return KeyAnswer{}, errors.Join(err, cluster.ValidateNodeName(req.Asker))
		}
		return KeyAnswer{Key: heartbeat.KeyFor(secret, req.Asker)}, nil
	})
}

// secretOf is made of the key of this node's certificate, and changes with it.
func secretOf(n *node.Node) ([]byte, error) {
	b, err := n.PKI.Bundle(n.Config.Role.Own())
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, b.KeyPEM, nil, "pgha contact", sha256.Size)
}

// Run keeps the heart until ctx ends, and leaves it running.
func (c *Contact) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.client.Run(ctx, c.meet, c.told) })
	wg.Go(func() { c.keepKeys(ctx) })
	t := time.NewTicker(lookEvery)
	defer t.Stop()
	var was heartbeat.Setup
	for started := false; ; {
		if !started {
			err := c.process.Start(ctx)
			c.n.ProblemContext(ctx, api.CodeHeartbeat, err)
			started = err == nil
		}
		s, err := c.setup()
		c.n.ProblemContext(ctx, api.CodeContact, err)
		c.mu.Lock()
		again := c.last.Problem != ""
		c.mu.Unlock()
		if err == nil && (again || !reflect.DeepEqual(s, was)) {
			was = s
			c.client.Setup(s)
		}
		c.acquaint(ctx)
		c.keep(ctx)
		select {
		case <-ctx.Done():
			c.wrote = time.Time{}
			c.keep(context.WithoutCancel(ctx))
			return nil
		case <-c.wake:
		case <-t.C:
		}
	}
}

// acquaint tells the heart of a witness of the gate's record, as a gate does on a data
// node: before that it answers no owner.
func (c *Contact) acquaint(ctx context.Context) {
	c.mu.Lock()
	known := c.last.News.Known || c.last.Problem == notMet
	c.mu.Unlock()
	client, err := c.n.Etcd()
	if known || c.host.Heard != nil || err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	read := gate.SystemClock{}.Now()
	got, err := client.Get(ctx, c.n.GateKey())
	if err != nil {
		return // without a quorum; the next round tries again
	}
	o := gate.Orders{At: read, Read: read}
	if len(got.Kvs) > 0 {
		o.Rev = got.Kvs[0].ModRevision
	}
	c.client.Obey(o)
}

// Detach leaves the heart to the next daemon.
func (c *Contact) Detach() error {
	if c == nil {
		return nil
	}
	return c.process.Detach()
}

// Stop ends it, with the node.
func (c *Contact) Stop(ctx context.Context) error {
	if c == nil {
		return nil
	}
	return c.process.Stop(ctx)
}

// Obey brings the heart the gate's orders.
func (c *Contact) Obey(o gate.Orders) { c.client.Obey(o) }

// notMet marks that the heart has to be told all.
const notMet = "the heart has just been met"

// meet is called for each new connection.
func (c *Contact) meet() {
	c.mu.Lock()
	c.last = heartbeat.Report{Problem: notMet}
	c.mu.Unlock()
	c.hurry()
}

func (c *Contact) hurry() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// told takes what the heart tells.
func (c *Contact) told(r heartbeat.Report) {
	c.mu.Lock()
	c.last = r
	for _, g := range r.Gaps {
		if len(c.kept.Gaps) > 0 && !g.At.After(c.kept.Gaps[len(c.kept.Gaps)-1].At) {
			continue // told twice
		}
		c.kept.Gaps, c.dirty = append(c.kept.Gaps, g), true
		if g.For >= heartbeat.Lost {
			c.lost++
		}
		c.n.Log.Info("no other member has answered this host for a while", "for", g.For.Round(time.Millisecond))
	}
	c.kept.Gaps = slices.Clone(c.kept.Gaps[max(0, len(c.kept.Gaps)-gapsKept):])
	c.mu.Unlock()
	if c.host.Heard != nil {
		c.host.Heard(r.News)
	} else if !r.News.Known { // see acquaint
		c.hurry()
	}
}

// setup is what the heart has to know now.
func (c *Contact) setup() (heartbeat.Setup, error) {
	secret, err := secretOf(c.n)
	if err != nil {
		return heartbeat.Setup{}, err
	}
	s := heartbeat.Setup{Self: c.n.Config.Name, Listen: netip.AddrPortFrom(c.n.Config.Address, c.n.Config.Ports.API), Secret: secret}
	if c.n.Config.Role == cluster.RoleData {
		s.Postgres = c.n.Config.Ports.Postgres
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.n.World().Members {
		if m.Name != c.n.Config.Name {
			s.Members = append(s.Members, heartbeat.Member{Name: m.Name, Addr: netip.AddrPortFrom(m.Addr, m.Ports.API), Key: c.keys[m.Name]})
		}
	}
	return s, nil
}

// keepKeys sees to the keys of the others until ctx ends. A witness asks nobody anything.
func (c *Contact) keepKeys(ctx context.Context) {
	for c.n.Config.Role == cluster.RoleData {
		c.askKeys(ctx)
		pause := keysEvery
		if time.Since(c.began) < keysSoon {
			pause = time.Second
		}
		if !node.Sleep(ctx, pause) {
			return
		}
	}
}

// askKeys gets the keys of those of whom none is known, or a wrong one.
func (c *Contact) askKeys(ctx context.Context) {
	var ask []cluster.Member
	c.mu.Lock()
	for _, m := range c.n.World().Members {
		if m.Name != c.n.Config.Name && (c.keys[m.Name] == nil || slices.Contains(c.last.Mute, m.Name)) {
			ask = append(ask, m)
		}
	}
	c.mu.Unlock()
	for name, a := range KeyTask.RunOnMembers(ctx, c.n, ask, KeyRequest{Asker: c.n.Config.Name}) {
		if a.Err != nil { // it is down, or of a version without a heart
			c.n.Log.Debug("no key for contact", "member", name, "err", a.Err)
			continue
		}
		c.mu.Lock()
		c.keys[name] = a.Value.Key
		c.mu.Unlock()
		c.hurry()
	}
}

// keep writes what was measured, seldom and only if there is something new.
func (c *Contact) keep(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n.Config.Role != cluster.RoleData {
		return
	}
	if c.kept.Since.IsZero() {
		c.kept.Since, c.dirty = time.Now().UTC().Truncate(time.Second), true
	}
	if !c.dirty || time.Since(c.wrote) < keepEvery {
		return
	}
	err := fsx.WriteJSON(c.n.Paths.Contact(), c.kept, 0o600)
	c.wrote, c.dirty = time.Now(), err != nil // something new may not come for months
	c.n.ProblemContext(ctx, api.CodeContactFile, err)
}

// Report is what was measured; nil on a witness.
func (c *Contact) Report() *api.Contact {
	if c == nil || c.n.Config.Role != cluster.RoleData {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.kept
	r.Gaps = slices.Clone(r.Gaps)
	if r.Problem = c.last.Problem; r.Problem == notMet {
		r.Problem = ""
	}
	return &r
}

// Measure tells it in numbers.
func (c *Contact) Measure(_ context.Context, a *metrics.Answer) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.Set("pgha_contact_gaps_total", float64(c.lost))
	return nil
}

package heartbeat

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"pgha/internal/gate"
)

// Membership describes the local member and its peers.
type Membership struct {
	Self   string         `json:"self"`
	Listen netip.AddrPort `json:"listen"` // UDP
	// PostgresPort is the gated port, or 0 on a witness.
	PostgresPort uint16 `json:"postgres,omitempty"`
	// Secret is this member's secret; see [DeriveKey].
	Secret  []byte   `json:"secret"`
	Members []Member `json:"members"` // excluding Self
}

// Member is a peer.
type Member struct {
	Name string         `json:"name"`
	Addr netip.AddrPort `json:"addr"`
	// Key authenticates requests to the member. It is nil until known.
	Key []byte `json:"key,omitempty"`
}

// Kernel enforces the heartbeat lease on a data node.
type Kernel interface {
	// RenewHeartbeat sets the deadline of the heartbeat lease.
	RenewHeartbeat(ctx context.Context, until gate.Instant) error
}

// Config configures an Agent.
type Config struct {
	Log   *slog.Logger
	Clock gate.Clock
	// OpenKernel connects to the kernel's gate for the PostgreSQL port.
	OpenKernel func(port uint16) (Kernel, error)
	// OnReport delivers a report to the daemon. It must not block.
	OnReport func(Report)
}

// Report is a message from the heartbeat process to its daemon.
type Report struct {
	Status gate.HeartbeatStatus `json:"news"`
	// Gaps lists the gaps since the last delivered report.
	Gaps []Gap `json:"gaps,omitempty"`
	// StaleKeys lists the members whose keys may be outdated: they do not reply, or reply with their previous secret.
	StaleKeys []string `json:"mute,omitempty"`
	// Problem describes an error that impairs the process, or is "".
	Problem string `json:"problem,omitempty"`
}

// request is a sent message that awaits its reply.
type request struct {
	to   string
	sent gate.Instant
	message
}

// Agent drives a [gate.HeartbeatMachine] with the real network, kernel and clock.
type Agent struct {
	cfg  Config
	kick chan struct{}

	mu              sync.Mutex
	m               *gate.HeartbeatMachine // nil until SetMembership
	membership      Membership
	conn            *net.UDPConn
	kernel          Kernel
	pending         map[uint64]request      // by ID
	lastID          uint64                  // of a request; it starts at a random value, so that an old reply matches no new request
	lastSent        map[string]gate.Instant // by member
	lastReply       map[string]gate.Instant // by member; only replies with its current secret
	previousSecret  []byte                  // nil if unknown
	rotatedAt       gate.Instant            // when previousSecret was replaced
	detector        gapDetector
	gaps            []Gap // not yet delivered to the daemon
	problem         error
	lastReport      Report
	loggedRevokeRev int64 // the last revision whose revocation was logged
}

// New returns an Agent, which is idle until SetMembership is called.
func New(c Config) *Agent {
	var seed [8]byte
	_, _ = rand.Read(seed[:]) // it never fails
	return &Agent{cfg: c, kick: make(chan struct{}, 1), pending: map[uint64]request{}, lastID: binary.BigEndian.Uint64(seed[:]),
		lastSent: map[string]gate.Instant{}, lastReply: map[string]gate.Instant{}}
}

// SetMembership applies s. Call it again after every change.
func (a *Agent) SetMembership(s Membership) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.m == nil {
		a.m = gate.NewHeartbeatMachine(s.Self, a.cfg.Clock.Now())
	}
	var errs []error
	if a.conn == nil || a.membership.Listen != s.Listen {
		conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.Listen))
		if err != nil {
			errs = append(errs, fmt.Errorf("listen: %w", err))
		} else {
			if a.conn != nil {
				_ = a.conn.Close()
			}
			a.conn = conn
			go a.receive(conn)
		}
	}
	if s.PostgresPort != 0 && a.kernel == nil {
		k, err := a.cfg.OpenKernel(s.PostgresPort)
		if err != nil {
			errs = append(errs, fmt.Errorf("open nftables: %w", err))
		}
		a.kernel = k
	}
	if a.membership.Secret != nil && !bytes.Equal(a.membership.Secret, s.Secret) {
		a.previousSecret, a.rotatedAt = a.membership.Secret, a.cfg.Clock.Now()
	}
	a.membership, a.problem = s, errors.Join(errs...)
	a.wake()
	return a.problem
}

// Configure applies a configuration from the daemon.
func (a *Agent) Configure(cfg gate.HeartbeatConfig) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.m == nil {
		return
	}
	a.m.Tick(a.cfg.Clock.Now())
	a.m.Configure(cfg)
	a.wake()
}

func (a *Agent) wake() {
	select {
	case a.kick <- struct{}{}:
	default:
	}
}

// Run sends heartbeats until ctx is done.
func (a *Agent) Run(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			a.mu.Lock()
			defer a.mu.Unlock()
			if a.conn != nil {
				_ = a.conn.Close()
			}
			return
		case <-t.C:
		case <-a.kick:
		}
		t.Reset(a.tick())
	}
}

// tick sends the requests that are due and returns the delay before the next tick.
func (a *Agent) tick() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.m == nil {
		return time.Minute
	}
	now := a.cfg.Clock.Now()
	due := a.m.TickDue(now)
	a.m.Tick(now)
	for n, req := range a.pending {
		if now.Sub(req.sent) > gate.MaxHeartbeatTTL {
			delete(a.pending, n)
		}
	}
	peers, cfg := a.m.RenewTargets(now)
	for _, name := range peers {
		if now.Sub(a.lastSent[name]) >= gate.HeartbeatInterval*9/10 { // skip the extra ticks that configurations and replies cause
			a.sendRequest(name, now, message{Rev: cfg.Rev, TTL: cfg.TTL})
			a.detector.recordRequest(due)
		}
	}
	revokers, cfg := a.m.RevokeTargets(now)
	for _, name := range revokers {
		a.sendRequest(name, now, message{Rev: cfg.Rev, TTL: cfg.TTL, Owner: cfg.Owner})
	}
	if len(revokers) > 0 && a.loggedRevokeRev != cfg.Rev {
		a.loggedRevokeRev = cfg.Rev
		a.cfg.Log.Info("the primary's host is unresponsive: asking the other members to revoke its heartbeat lease",
			"owner", cfg.Owner, "revision", cfg.Rev, "others", revokers)
	}
	if a.isMeasuring() {
		a.pingMembers(due, now, len(peers) > 0)
	}
	a.report(now)
	delay := a.m.ScheduleTick(a.isMeasuring(), now)
	if a.isMeasuring() && a.isReplyOverdue(now) {
		delay = min(delay, gate.HeartbeatInterval) // to time the end of the gap
	}
	return delay
}

// isReplyOverdue reports whether the latest requests are all unanswered.
func (a *Agent) isReplyOverdue(now gate.Instant) bool {
	return a.detector.since != (gate.Instant{}) && now.Sub(a.detector.since) >= gate.MeasureInterval/2
}

// isMeasuring reports whether this member measures gaps, which only a data node does.
func (a *Agent) isMeasuring() bool { return a.membership.PostgresPort != 0 }

// pingMembers pings all peers, so that one failed peer does not count as a gap, and pings faster while none replies. An owner
// pings unlisted peers as often as listed peers, so that they know it is alive.
func (a *Agent) pingMembers(due, now gate.Instant, owner bool) {
	interval := gate.MeasureInterval * 9 / 10
	if owner || a.isReplyOverdue(now) {
		interval = gate.HeartbeatInterval * 9 / 10
	}
	for _, m := range a.membership.Members {
		if now.Sub(a.lastSent[m.Name]) >= interval {
			a.sendRequest(m.Name, now, message{})
			a.detector.recordRequest(due)
		}
	}
}

// sendRequest sends m to a member. a.mu must be held.
func (a *Agent) sendRequest(name string, now gate.Instant, m message) {
	a.lastID++
	m.ID = a.lastID
	i := slices.IndexFunc(a.membership.Members, func(m Member) bool { return m.Name == name })
	a.lastSent[name] = now
	if i < 0 || a.conn == nil || a.membership.Members[i].Key == nil {
		return
	}
	a.pending[m.ID] = request{name, now, m}
	a.send(a.membership.Members[i].Key, a.membership.Members[i].Addr, m)
}

func (a *Agent) send(key []byte, to netip.AddrPort, m message) {
	p, err := signPacket(key, a.membership.Self, m)
	if err == nil {
		_, err = a.conn.WriteToUDPAddrPort(p, to)
	}
	if err != nil { // for example, the network is down; this shows up as a gap
		a.cfg.Log.Debug("cannot send a heartbeat", "to", to, "err", err)
	}
}

// receive handles incoming packets until conn is closed.
func (a *Agent) receive(conn *net.UDPConn) {
	buf := make([]byte, maxPacketSize+1)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || n > maxPacketSize {
			continue // an ICMP error for an earlier packet, or a foreign packet
		}
		a.handlePacket(buf[:n], netip.AddrPortFrom(from.Addr().Unmap(), from.Port()))
	}
}

// previousSecretTTL is how long a rotated secret stays valid. Peers need some seconds to fetch their new keys, but a stolen key
// must stop working.
const previousSecretTTL = 10 * time.Minute

// handlePacket authenticates a packet and dispatches it.
func (a *Agent) handlePacket(p []byte, from netip.AddrPort) {
	name, err := parseSender(p)
	if err != nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	i := slices.IndexFunc(a.membership.Members, func(m Member) bool { return m.Name == name && m.Addr.Addr() == from.Addr() })
	if i < 0 {
		return
	}
	now := a.cfg.Clock.Now()
	if m, err := verifyPacket(DeriveKey(a.membership.Secret, name), p, name); err == nil && !m.IsReply {
		a.m.Tick(now)
		a.handleRequest(name, from, a.membership.Secret, m, now)
		return
	}
	if m, err := verifyPacket(a.membership.Members[i].Key, p, name); err == nil && m.IsReply {
		a.m.Tick(now)
		a.handleReply(name, m, now)
		return
	}
	if a.previousSecret == nil || now.Sub(a.rotatedAt) >= previousSecretTTL {
		return
	}
	if m, err := verifyPacket(DeriveKey(a.previousSecret, name), p, name); err == nil && !m.IsReply {
		a.m.Tick(now)
		a.handleRequest(name, from, a.previousSecret, m, now)
	}
}

// handleRequest replies to a request with the secret that authenticated it.
func (a *Agent) handleRequest(name string, from netip.AddrPort, secret []byte, req message, now gate.Instant) {
	reply := message{IsReply: true, ID: req.ID, Clock: now.Mono, StaleKey: !bytes.Equal(secret, a.membership.Secret)}
	switch {
	case req.TTL == 0: // a ping
		a.m.RecordRequest(name, now)
	case req.Owner != "": // a candidate asks for a revocation
		reply.Left, reply.OK = a.m.Revoke(req.Owner, req.Rev, req.TTL, now)
		if a.loggedRevokeRev != req.Rev {
			a.loggedRevokeRev = req.Rev
			a.cfg.Log.Info("asked to revoke the heartbeat lease of an unresponsive primary", "by", name, "owner", req.Owner,
				"revision", req.Rev, "closes", reply.OK, "over_in", reply.Left)
		}
	default: // the owner asks for a heartbeat lease
		reply.OK = a.m.Grant(name, req.Rev, req.TTL, now)
	}
	a.send(DeriveKey(secret, name), from, reply)
}

func (a *Agent) handleReply(name string, reply message, now gate.Instant) {
	req, ok := a.pending[reply.ID]
	if !ok || req.to != name {
		return // late or duplicate
	}
	delete(a.pending, reply.ID)
	if !reply.StaleKey { // otherwise StaleKeys soon makes the daemon fetch the new key
		a.lastReply[name] = now
	}
	a.m.RecordReply(name, now)
	if gap := a.detector.recordReply(name, reply.Clock, req.sent, now); gap >= minGap {
		a.gaps = append(a.gaps, Gap{At: time.Unix(0, now.Wall), For: gap})
		a.gaps = a.gaps[max(0, len(a.gaps)-maxGaps):]
		a.wake()
	}
	switch {
	case !reply.OK: // a refusal, or the reply to a ping
	case req.Owner != "": // the request was for a revocation
		a.m.HandleRevoked(name, req.Rev, reply.Left, now)
		a.wake()
	default:
		a.applyGrant(name, req, now)
	}
}

// maxGaps limits the gaps buffered while the daemon is down.
const maxGaps = 100

// applyGrant extends the heartbeat lease in the kernel.
func (a *Agent) applyGrant(name string, req request, now gate.Instant) {
	until, ok := a.m.HandleGrant(name, req.sent, req.TTL, now)
	wasJustExtended := until.Sub(a.m.Expiry()) < gate.HeartbeatInterval/2 // by another peer's grant
	if !ok || a.kernel == nil || wasJustExtended {
		return
	}
	if err := a.kernel.RenewHeartbeat(context.Background(), until); err != nil {
		a.problem = err
		return
	}
	a.problem = nil
	a.m.SetExpiry(until)
}

// staleKeyTimeout is how long a member may be silent before its key is reported as stale.
const staleKeyTimeout = 2 * time.Second

// report sends the daemon a report if the state has changed. a.mu must be held.
func (a *Agent) report(now gate.Instant) {
	r := Report{Status: a.m.Status(now), Gaps: a.gaps}
	if a.problem != nil {
		r.Problem = a.problem.Error()
	}
	for _, m := range a.membership.Members {
		if a.isMeasuring() && now.Sub(a.lastReply[m.Name]) > staleKeyTimeout {
			r.StaleKeys = append(r.StaleKeys, m.Name)
		}
	}
	if r.isEquivalent(a.lastReport) {
		return
	}
	if r.Status.RevokedRev != 0 && r.Status.RevokedRev != a.lastReport.Status.RevokedRev {
		a.cfg.Log.Info("the heartbeat lease of the unresponsive primary is revoked", "revision", r.Status.RevokedRev)
	}
	a.lastReport = r
	a.cfg.OnReport(r)
}

func (r Report) isEquivalent(other Report) bool {
	a, b := r.Status, other.Status
	sameStatus := a.ConfigAt == b.ConfigAt && a.Ready == b.Ready && a.Until == b.Until &&
		a.RevokedRev == b.RevokedRev && slices.Equal(a.Responsive, b.Responsive)
	return sameStatus && len(r.Gaps) == len(other.Gaps) && slices.Equal(r.StaleKeys, other.StaleKeys) && r.Problem == other.Problem
}

// AckReport records that r was delivered, and drops its gaps from the buffer.
func (a *Agent) AckReport(r Report) {
	a.mu.Lock()
	defer a.mu.Unlock()
	wasDelivered := func(g Gap) bool { return len(r.Gaps) > 0 && !g.At.After(r.Gaps[len(r.Gaps)-1].At) }
	n := 0
	for n < len(a.gaps) && wasDelivered(a.gaps[n]) {
		n++
	}
	a.gaps = slices.Clone(a.gaps[n:])
	a.lastReport.Gaps = a.gaps
}

// ForceReport makes the next tick send a report, for a newly connected daemon.
func (a *Agent) ForceReport() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastReport = Report{Problem: "nothing was told yet"} // never sent; it only differs from every real report
	a.wake()
}

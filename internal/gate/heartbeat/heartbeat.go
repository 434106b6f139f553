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
	pending         map[uint64]request
	lastID          uint64
	lastSent        map[string]gate.Instant // by member
	lastReply       map[string]gate.Instant // by member; only replies with its current secret
	previousSecret  []byte                  // nil if unknown
	rotatedAt       gate.Instant
	detector        gapDetector
	gaps            []Gap
	problem         error
	lastReport      Report
	loggedRevokeRev int64
}

// New returns an Agent, which is idle until SetMembership is called.
func New(c Config) *Agent {
	var seed [8]byte
	_, _ = rand.Read(seed[:]) // it never fails
	return &Agent{cfg: c, kick: make(chan struct{}, 1), pending: map[uint64]request{}, lastID: binary.BigEndian.Uint64(seed[:]),
		lastSent: map[string]gate.Instant{}, lastReply: map[string]gate.Instant{}}
}

// SetMembership applies s. Call it again after every change.
func (h *Agent) SetMembership(s Membership) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m == nil {
		h.m = gate.NewHeartbeatMachine(s.Self, h.cfg.Clock.Now())
	}
	var errs []error
	if h.conn == nil || h.membership.Listen != s.Listen {
		conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.Listen))
		if err != nil {
			errs = append(errs, fmt.Errorf("listen: %w", err))
		} else {
			if h.conn != nil {
				_ = h.conn.Close()
			}
			h.conn = conn
			go h.receive(conn)
		}
	}
	if s.PostgresPort != 0 && h.kernel == nil {
		k, err := h.cfg.OpenKernel(s.PostgresPort)
		if err != nil {
			errs = append(errs, fmt.Errorf("open nftables: %w", err))
		}
		h.kernel = k
	}
	if h.membership.Secret != nil && !bytes.Equal(h.membership.Secret, s.Secret) {
		h.previousSecret, h.rotatedAt = h.membership.Secret, h.cfg.Clock.Now()
	}
	h.membership, h.problem = s, errors.Join(errs...)
	h.wake()
	return h.problem
}

// Configure applies a configuration from the daemon.
func (h *Agent) Configure(cfg gate.HeartbeatConfig) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m == nil {
		return
	}
	h.m.Tick(h.cfg.Clock.Now())
	h.m.Configure(cfg)
	h.wake()
}

func (h *Agent) wake() {
	select {
	case h.kick <- struct{}{}:
	default:
	}
}

// Run sends heartbeats until ctx is done.
func (h *Agent) Run(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.conn != nil {
				_ = h.conn.Close()
			}
			return
		case <-t.C:
		case <-h.kick:
		}
		t.Reset(h.tick())
	}
}

// tick sends the requests that are due and returns the delay before the next tick.
func (h *Agent) tick() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m == nil {
		return time.Minute
	}
	now := h.cfg.Clock.Now()
	due := h.m.TickDue(now)
	h.m.Tick(now)
	for n, req := range h.pending {
		if now.Sub(req.sent) > gate.MaxHeartbeatTTL {
			delete(h.pending, n)
		}
	}
	peers, cfg := h.m.RenewTargets(now)
	for _, name := range peers {
		if now.Sub(h.lastSent[name]) >= gate.HeartbeatInterval*9/10 { // configurations and replies trigger extra ticks
			h.sendRequest(name, now, message{Rev: cfg.Rev, TTL: cfg.TTL})
			h.detector.recordRequest(due)
		}
	}
	revokers, cfg := h.m.RevokeTargets(now)
	for _, name := range revokers {
		h.sendRequest(name, now, message{Rev: cfg.Rev, TTL: cfg.TTL, Owner: cfg.Owner})
	}
	if len(revokers) > 0 && h.loggedRevokeRev != cfg.Rev {
		h.loggedRevokeRev = cfg.Rev
		h.cfg.Log.Info("the primary's host is unresponsive: asking the other members to revoke its heartbeat lease",
			"owner", cfg.Owner, "revision", cfg.Rev, "others", revokers)
	}
	if h.isMeasuring() {
		h.pingMembers(due, now, len(peers) > 0)
	}
	h.report(now)
	delay := h.m.ScheduleTick(h.isMeasuring(), now)
	if h.isMeasuring() && h.isReplyOverdue(now) {
		delay = min(delay, gate.HeartbeatInterval) // to time the end of the gap
	}
	return delay
}

// isReplyOverdue reports whether the latest requests are all unanswered.
func (h *Agent) isReplyOverdue(now gate.Instant) bool {
	return h.detector.since != (gate.Instant{}) && now.Sub(h.detector.since) >= gate.MeasureInterval/2
}

func (h *Agent) isMeasuring() bool { return h.membership.PostgresPort != 0 }

// pingMembers pings all peers, so that one failed peer does not count as a gap, and pings faster while none replies. An owner
// pings unlisted peers as often as listed peers, so that they know it is alive.
func (h *Agent) pingMembers(due, now gate.Instant, owner bool) {
	interval := gate.MeasureInterval * 9 / 10
	if owner || h.isReplyOverdue(now) {
		interval = gate.HeartbeatInterval * 9 / 10
	}
	for _, m := range h.membership.Members {
		if now.Sub(h.lastSent[m.Name]) >= interval {
			h.sendRequest(m.Name, now, message{})
			h.detector.recordRequest(due)
		}
	}
}

// sendRequest sends m to a member. h.mu must be held.
func (h *Agent) sendRequest(name string, now gate.Instant, m message) {
	h.lastID++
	m.ID = h.lastID
	i := slices.IndexFunc(h.membership.Members, func(m Member) bool { return m.Name == name })
	h.lastSent[name] = now
	if i < 0 || h.conn == nil || h.membership.Members[i].Key == nil {
		return
	}
	h.pending[m.ID] = request{name, now, m}
	h.send(h.membership.Members[i].Key, h.membership.Members[i].Addr, m)
}

func (h *Agent) send(key []byte, to netip.AddrPort, m message) {
	p, err := signPacket(key, h.membership.Self, m)
	if err == nil {
		_, err = h.conn.WriteToUDPAddrPort(p, to)
	}
	if err != nil { // for example, the network is down; this shows up as a gap
		h.cfg.Log.Debug("cannot send a heartbeat", "to", to, "err", err)
	}
}

// receive handles incoming packets until conn is closed.
func (h *Agent) receive(conn *net.UDPConn) {
	buf := make([]byte, maxPacketSize+1)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || n > maxPacketSize {
			continue // an ICMP error for an earlier packet, or a foreign packet
		}
		h.handlePacket(buf[:n], netip.AddrPortFrom(from.Addr().Unmap(), from.Port()))
	}
}

// previousSecretTTL is how long a rotated secret stays valid. Peers need some seconds to fetch their new keys, but a stolen key
// must stop working.
const previousSecretTTL = 10 * time.Minute

// handlePacket authenticates a packet and dispatches it.
func (h *Agent) handlePacket(p []byte, from netip.AddrPort) {
	name, err := parseSender(p)
	if err != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.membership.Members, func(m Member) bool { return m.Name == name && m.Addr.Addr() == from.Addr() })
	if i < 0 {
		return
	}
	now := h.cfg.Clock.Now()
	if m, err := verifyPacket(DeriveKey(h.membership.Secret, name), p, name); err == nil && !m.IsReply {
		h.m.Tick(now)
		h.handleRequest(name, from, h.membership.Secret, m, now)
		return
	}
	if m, err := verifyPacket(h.membership.Members[i].Key, p, name); err == nil && m.IsReply {
		h.m.Tick(now)
		h.handleReply(name, m, now)
		return
	}
	if h.previousSecret == nil || now.Sub(h.rotatedAt) >= previousSecretTTL {
		return
	}
	if m, err := verifyPacket(DeriveKey(h.previousSecret, name), p, name); err == nil && !m.IsReply {
		h.m.Tick(now)
		h.handleRequest(name, from, h.previousSecret, m, now)
	}
}

// handleRequest replies to a request with the secret that authenticated it.
func (h *Agent) handleRequest(name string, from netip.AddrPort, secret []byte, req message, now gate.Instant) {
	reply := message{IsReply: true, ID: req.ID, Clock: now.Mono, StaleKey: !bytes.Equal(secret, h.membership.Secret)}
	switch {
	case req.TTL == 0:
		h.m.RecordRequest(name, now)
	case req.Owner != "":
		if reply.Left, reply.OK = h.m.Revoke(req.Owner, req.Rev, req.TTL, now); h.loggedRevokeRev != req.Rev {
			h.loggedRevokeRev = req.Rev
			h.cfg.Log.Info("asked to revoke the heartbeat lease of an unresponsive primary", "by", name, "owner", req.Owner,
				"revision", req.Rev, "closes", reply.OK, "over_in", reply.Left)
		}
	default:
		reply.OK = h.m.Grant(name, req.Rev, req.TTL, now)
	}
	h.send(DeriveKey(secret, name), from, reply)
}

func (h *Agent) handleReply(name string, reply message, now gate.Instant) {
	req, ok := h.pending[reply.ID]
	if !ok || req.to != name {
		return // late or duplicate
	}
	delete(h.pending, reply.ID)
	if !reply.StaleKey { // otherwise StaleKeys soon makes the daemon fetch the new key
		h.lastReply[name] = now
	}
	h.m.RecordReply(name, now)
	if gap := h.detector.recordReply(name, reply.Clock, req.sent, now); gap >= minGap {
		h.gaps = append(h.gaps, Gap{At: time.Unix(0, now.Wall), For: gap})
		h.gaps = h.gaps[max(0, len(h.gaps)-maxGaps):]
		h.wake()
	}
	switch {
	case !reply.OK:
	case req.Owner != "":
		h.m.HandleRevoked(name, req.Rev, reply.Left, now)
		h.wake()
	default:
		h.applyGrant(name, req, now)
	}
}

// maxGaps limits the gaps buffered while the daemon is down.
const maxGaps = 100

// applyGrant extends the heartbeat lease in the kernel.
func (h *Agent) applyGrant(name string, req request, now gate.Instant) {
	until, ok := h.m.HandleGrant(name, req.sent, req.TTL, now)
	if !ok || h.kernel == nil || until.Sub(h.m.Expiry()) < gate.HeartbeatInterval/2 {
		return // another peer has just extended it
	}
	if err := h.kernel.RenewHeartbeat(context.Background(), until); err != nil {
		h.problem = err
		return
	}
	h.problem = nil
	h.m.SetExpiry(until)
}

// staleKeyTimeout is how long a member may be silent before its key is reported as stale.
const staleKeyTimeout = 2 * time.Second

// report sends the daemon a report if the state has changed. h.mu must be held.
func (h *Agent) report(now gate.Instant) {
	r := Report{Status: h.m.Status(now), Gaps: h.gaps}
	if h.problem != nil {
		r.Problem = h.problem.Error()
	}
	for _, m := range h.membership.Members {
		if h.isMeasuring() && now.Sub(h.lastReply[m.Name]) > staleKeyTimeout {
			r.StaleKeys = append(r.StaleKeys, m.Name)
		}
	}
	if r.isEquivalent(h.lastReport) {
		return
	}
	if r.Status.RevokedRev != 0 && r.Status.RevokedRev != h.lastReport.Status.RevokedRev {
		h.cfg.Log.Info("the heartbeat lease of the unresponsive primary is revoked", "revision", r.Status.RevokedRev)
	}
	h.lastReport = r
	h.cfg.OnReport(r)
}

func (r Report) isEquivalent(other Report) bool {
	a, b := r.Status, other.Status
	return a.ConfigAt == b.ConfigAt && a.Ready == b.Ready && a.Until == b.Until &&
		a.RevokedRev == b.RevokedRev && slices.Equal(a.Responsive, b.Responsive) &&
		len(r.Gaps) == len(other.Gaps) && slices.Equal(r.StaleKeys, other.StaleKeys) && r.Problem == other.Problem
}

// AckReport records that r was delivered, and drops its gaps from the buffer.
func (h *Agent) AckReport(r Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for n < len(h.gaps) && len(r.Gaps) > 0 && !h.gaps[n].At.After(r.Gaps[len(r.Gaps)-1].At) {
		n++
	}
	h.gaps = slices.Clone(h.gaps[n:])
	h.lastReport.Gaps = h.gaps
}

// ForceReport makes the next tick send a report, for a newly connected daemon.
func (h *Agent) ForceReport() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastReport = Report{Problem: "nothing was told yet"}
	h.wake()
}

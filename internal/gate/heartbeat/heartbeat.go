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

// Setup is what a heart has to know of its cluster.
type Setup struct {
	Self   string         `json:"self"`
	Listen netip.AddrPort `json:"listen"` // UDP
	// Postgres is the port of the gate; 0 on a witness, which has none.
	Postgres uint16 `json:"postgres,omitempty"`
	// Secret is this member's own: see [KeyFor].
	Secret  []byte   `json:"secret"`
	Members []Member `json:"members"` // the others
}

// Member is another member.
type Member struct {
	Name string         `json:"name"`
	Addr netip.AddrPort `json:"addr"`
	// Key is that of questions to it; none while it is not known.
	Key []byte `json:"key,omitempty"`
}

// Kernel is what a data node's heart holds open.
type Kernel interface {
	// Touch says that another member holds the gate open until then.
	Touch(ctx context.Context, until gate.Instant) error
}

// Config makes a Heart.
type Config struct {
	Log   *slog.Logger
	Clock gate.Clock
	// Kernel connects to the kernel of a data node, whose PostgreSQL has that port.
	Kernel func(port uint16) (Kernel, error)
	// Tell gives the daemon what it is to know. It must not block.
	Tell func(Report)
}

// Report is what a heart tells its daemon.
type Report struct {
	News gate.HeartbeatStatus `json:"news"`
	// Gaps are those since the last report that was taken.
	Gaps []Gap `json:"gaps,omitempty"`
	// Mute are members that do not answer by the key that is known of them, or do so for
	// a while yet: they have another.
	Mute []string `json:"mute,omitempty"`
	// Problem is why it cannot do its part, "" if it can.
	Problem string `json:"problem,omitempty"`
}

// question is one that was asked and not yet answered.
type question struct {
	to   string
	sent gate.Instant
	message
}

// Heart drives a [gate.Heart] with a network, a kernel and a clock.
type Heart struct {
	cfg  Config
	kick chan struct{}

	mu      sync.Mutex
	m       *gate.HeartbeatMachine // nil before the first setup
	setup   Setup
	conn    *net.UDPConn
	kernel  Kernel
	asked   map[uint64]question
	number  uint64
	last    map[string]gate.Instant // when each member was asked last
	heard   map[string]gate.Instant // and when it answered last by its present secret
	former  []byte                  // the secret before that of setup, nil if none is known
	changed gate.Instant            // when it was replaced
	silence silence
	gaps    []Gap
	problem error
	told    Report
	closing int64 // the record that is being closed, as the log knows
}

// New makes a Heart, which does nothing before it is told what its cluster is.
func New(c Config) *Heart {
	var seed [8]byte
	_, _ = rand.Read(seed[:]) // it never fails
	return &Heart{cfg: c, kick: make(chan struct{}, 1), asked: map[uint64]question{}, number: binary.BigEndian.Uint64(seed[:]),
		last: map[string]gate.Instant{}, heard: map[string]gate.Instant{}}
}

// Setup has the heart be that of a member. It is called again whenever anything of it
// has changed.
func (h *Heart) Setup(s Setup) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m == nil {
		h.m = gate.NewHeartbeatMachine(s.Self, h.cfg.Clock.Now())
	}
	var errs []error
	if h.conn == nil || h.setup.Listen != s.Listen {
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
	if s.Postgres != 0 && h.kernel == nil {
		k, err := h.cfg.Kernel(s.Postgres)
		if err != nil {
			errs = append(errs, fmt.Errorf("open nftables: %w", err))
		}
		h.kernel = k
	}
	if h.setup.Secret != nil && !bytes.Equal(h.setup.Secret, s.Secret) {
		h.former, h.changed = h.setup.Secret, h.cfg.Clock.Now()
	}
	h.setup, h.problem = s, errors.Join(errs...)
	h.wake()
	return h.problem
}

// Obey gives the heart its daemon's orders.
func (h *Heart) Obey(o gate.HeartbeatConfig) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m == nil {
		return
	}
	h.m.Tick(h.cfg.Clock.Now())
	h.m.Configure(o)
	h.wake()
}

func (h *Heart) wake() {
	select {
	case h.kick <- struct{}{}:
	default:
	}
}

// Run beats until ctx ends.
func (h *Heart) Run(ctx context.Context) {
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
		t.Reset(h.round())
	}
}

// round asks whom there is to ask, and returns the pause until the next.
func (h *Heart) round() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m == nil {
		return time.Minute
	}
	now := h.cfg.Clock.Now()
	due := h.m.TickDue(now)
	h.m.Tick(now)
	for n, q := range h.asked {
		if now.Sub(q.sent) > gate.MaxHeartbeatTTL {
			delete(h.asked, n)
		}
	}
	who, o := h.m.RenewTargets(now)
	for _, name := range who {
		if now.Sub(h.last[name]) >= gate.HeartbeatInterval*9/10 { // orders and answers wake it, too
			h.ask(name, now, message{Rev: o.Rev, For: o.TTL})
			h.silence.asked(due)
		}
	}
	closers, o := h.m.RevokeTargets(now)
	for _, name := range closers {
		h.ask(name, now, message{Rev: o.Rev, For: o.TTL, Owner: o.Owner})
	}
	if len(closers) > 0 && h.closing != o.Rev {
		h.closing = o.Rev
		h.cfg.Log.Info("the primary's host is silent: asking the others to close its record", "owner", o.Owner, "revision", o.Rev, "others", closers)
	}
	if h.measures() {
		h.measure(due, now, len(who) > 0)
	}
	h.tell(now)
	pause := h.m.ScheduleTick(h.measures(), now)
	if h.measures() && h.anxious(now) {
		pause = min(pause, gate.HeartbeatInterval) // to know when it ends
	}
	return pause
}

// anxious says that nobody has answered the last questions.
func (h *Heart) anxious(now gate.Instant) bool {
	return h.silence.since != (gate.Instant{}) && now.Sub(h.silence.since) >= gate.MeasureInterval/2
}

func (h *Heart) measures() bool { return h.setup.Postgres != 0 }

// measure asks all others, so that one that is down is no silence; and again soon while
// nobody answers. An owner asks those who do not hold its gate open as often as those who
// do: they are to know that it lives.
func (h *Heart) measure(due, now gate.Instant, owner bool) {
	pause := gate.MeasureInterval * 9 / 10
	if owner || h.anxious(now) {
		pause = gate.HeartbeatInterval * 9 / 10
	}
	for _, m := range h.setup.Members {
		if now.Sub(h.last[m.Name]) >= pause {
			h.ask(m.Name, now, message{})
			h.silence.asked(due)
		}
	}
}

// ask sends a question. h.mu is held.
func (h *Heart) ask(name string, now gate.Instant, m message) {
	h.number++
	m.Number = h.number
	i := slices.IndexFunc(h.setup.Members, func(m Member) bool { return m.Name == name })
	h.last[name] = now
	if i < 0 || h.conn == nil || h.setup.Members[i].Key == nil {
		return
	}
	h.asked[m.Number] = question{name, now, m}
	h.send(h.setup.Members[i].Key, h.setup.Members[i].Addr, m)
}

func (h *Heart) send(key []byte, to netip.AddrPort, m message) {
	p, err := seal(key, h.setup.Self, m)
	if err == nil {
		_, err = h.conn.WriteToUDPAddrPort(p, to)
	}
	if err != nil { // as while a network is away: silence tells of it
		h.cfg.Log.Debug("cannot send", "to", to, "err", err)
	}
}

// receive takes what comes in until the socket is closed.
func (h *Heart) receive(conn *net.UDPConn) {
	buf := make([]byte, maxPacket+1)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || n > maxPacket {
			continue // an ICMP error of an earlier packet, or nothing of ours
		}
		h.take(buf[:n], netip.AddrPortFrom(from.Addr().Unmap(), from.Port()))
	}
}

// formerFor is for how long a former secret is good: the others need some seconds to get
// their new keys, and who has stolen an old one is to be shut out.
const formerFor = 10 * time.Minute

// take takes a packet up, if it is of a member.
func (h *Heart) take(p []byte, from netip.AddrPort) {
	name, err := sender(p)
	if err != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.setup.Members, func(m Member) bool { return m.Name == name && m.Addr.Addr() == from.Addr() })
	if i < 0 {
		return
	}
	now := h.cfg.Clock.Now()
	if m, err := open(KeyFor(h.setup.Secret, name), p, name); err == nil && !m.Answer {
		h.m.Tick(now)
		h.answer(name, from, h.setup.Secret, m, now)
		return
	}
	if m, err := open(h.setup.Members[i].Key, p, name); err == nil && m.Answer {
		h.m.Tick(now)
		h.answered(name, m, now)
		return
	}
	if h.former == nil || now.Sub(h.changed) >= formerFor {
		return
	}
	if m, err := open(KeyFor(h.former, name), p, name); err == nil && !m.Answer {
		h.m.Tick(now)
		h.answer(name, from, h.former, m, now)
	}
}

// answer answers another member, by the secret that its question was understood with.
func (h *Heart) answer(name string, from netip.AddrPort, secret []byte, q message, now gate.Instant) {
	a := message{Answer: true, Number: q.Number, Clock: now.Mono, Former: !bytes.Equal(secret, h.setup.Secret)}
	switch {
	case q.For == 0:
		h.m.RecordRequest(name, now)
	case q.Owner != "":
		if a.Left, a.Yes = h.m.Revoke(q.Owner, q.Rev, q.For, now); h.closing != q.Rev {
			h.closing = q.Rev
			h.cfg.Log.Info("asked to close the record of a primary that is silent", "by", name, "owner", q.Owner, "revision", q.Rev, "closes", a.Yes, "over_in", a.Left)
		}
	default:
		a.Yes = h.m.Grant(name, q.Rev, q.For, now)
	}
	h.send(KeyFor(secret, name), from, a)
}

// answered takes the answer of another member.
func (h *Heart) answered(name string, a message, now gate.Instant) {
	q, ok := h.asked[a.Number]
	if !ok || q.to != name {
		return // it comes late, or twice
	}
	delete(h.asked, a.Number)
	if !a.Former { // else it is soon told as mute, and its new key asked for
		h.heard[name] = now
	}
	h.m.RecordReply(name, now)
	if gap := h.silence.answered(name, a.Clock, q.sent, now); gap >= leastGap {
		h.gaps = append(h.gaps, Gap{At: time.Unix(0, now.Wall), For: gap})
		h.gaps = h.gaps[max(0, len(h.gaps)-mostGaps):]
		h.wake()
	}
	switch {
	case !a.Yes:
	case q.Owner != "":
		h.m.HandleRevoked(name, q.Rev, a.Left, now)
		h.wake()
	default:
		h.hold(name, q, now)
	}
}

// mostGaps is how many are kept for a daemon that is away.
const mostGaps = 100

// hold has the kernel leave the gate open by an answer.
func (h *Heart) hold(name string, q question, now gate.Instant) {
	until, ok := h.m.HandleGrant(name, q.sent, q.For, now)
	if !ok || h.kernel == nil || until.Sub(h.m.Expiry()) < gate.HeartbeatInterval/2 {
		return // another member has just done the same
	}
	if err := h.kernel.Touch(context.Background(), until); err != nil {
		h.problem = err
		return
	}
	h.problem = nil
	h.m.SetExpiry(until)
}

// mutePatience is for how long a member must not have answered before its key is doubted.
const mutePatience = 2 * time.Second

// tell gives the daemon what has changed. h.mu is held.
func (h *Heart) tell(now gate.Instant) {
	r := Report{News: h.m.Status(now), Gaps: h.gaps}
	if h.problem != nil {
		r.Problem = h.problem.Error()
	}
	for _, m := range h.setup.Members {
		if h.measures() && now.Sub(h.heard[m.Name]) > mutePatience {
			r.Mute = append(r.Mute, m.Name)
		}
	}
	if r.like(h.told) {
		return
	}
	if r.News.RevokedRev != 0 && r.News.RevokedRev != h.told.News.RevokedRev {
		h.cfg.Log.Info("the record of the silent primary is closed", "revision", r.News.RevokedRev)
	}
	h.told = r
	h.cfg.Tell(r)
}

// like says whether r tells nothing new.
func (r Report) like(o Report) bool {
	a, b := r.News, o.News
	return a.ConfigAt == b.ConfigAt && a.Ready == b.Ready && a.Until == b.Until && a.RevokedRev == b.RevokedRev && slices.Equal(a.Responsive, b.Responsive) &&
		len(r.Gaps) == len(o.Gaps) && slices.Equal(r.Mute, o.Mute) && r.Problem == o.Problem
}

// Taken says that the daemon has a report, and what is told of gaps.
func (h *Heart) Taken(r Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for n < len(h.gaps) && len(r.Gaps) > 0 && !h.gaps[n].At.After(r.Gaps[len(r.Gaps)-1].At) {
		n++
	}
	h.gaps = slices.Clone(h.gaps[n:])
	h.told.Gaps = h.gaps
}

// Again has the next round tell all: there is a new daemon.
func (h *Heart) Again() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.told = Report{Problem: "nothing was told yet"}
	h.wake()
}

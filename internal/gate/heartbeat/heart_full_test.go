//go:build full

package heartbeat

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/tests/freeport"
	"pgha/tests/safety"
	"pgha/tests/wait"
)

// fence is a kernel that notes until when it was told to leave the gate open.
type fence struct {
	mu    sync.Mutex
	until gate.Instant
}

func (f *fence) Touch(_ context.Context, until gate.Instant) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.until = until
	return nil
}

// left is for how long yet.
func (f *fence) left() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.until.Sub(gate.SystemClock{}.Now())
}

// member is a heart with its daemon.
type member struct {
	name   string
	kernel fence
	client *Client
	stop   func()

	mu   sync.Mutex
	last Report
	gaps []Gap
}

func (m *member) report() Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

func (m *member) setup(port uint16) Setup {
	names := []string{"n1", "n2", "w"}
	addr := func(name string) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, byte(10 + slices.Index(names, name))}), port)
	}
	s := Setup{Self: m.name, Listen: addr(m.name), Secret: []byte("of " + m.name)}
	if m.name != "w" {
		s.Postgres = 5442
	}
	for _, other := range names {
		if other != m.name {
			s.Members = append(s.Members, Member{Name: other, Addr: addr(other), Key: KeyFor([]byte("of "+other), m.name)})
		}
	}
	return s
}

func start(t *testing.T, name string, port uint16) *member {
	t.Helper()
	m := &member{name: name}
	socket := filepath.Join(t.TempDir(), "heart.sock")
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	m.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(m.stop)
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	wg.Go(func() {
		if err := Serve(ctx, log, socket, func(uint16) (Kernel, error) { return &m.kernel, nil }); err != nil {
			t.Error(err)
		}
	})
	m.client = NewClient(socket)
	wg.Go(func() {
		m.client.Run(ctx, func() { m.client.Setup(m.setup(port)) }, func(r Report) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.last, m.gaps = r, append(m.gaps, r.Gaps...)
		})
	})
	return m
}

// during does something again and again for so long.
func during(d time.Duration, do func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		do()
	}
}

// TestHearts: the hearts of three members over a real network. The others hold the
// owner's gate open while it asks, and close its record when it is gone.
func TestHearts(t *testing.T) {
	port := freeport.Next(t)
	n1, n2, w := start(t, "n1", port), start(t, "n2", port), start(t, "w", port)
	now := func() gate.Instant { return gate.SystemClock{}.Now() }
	wait.Until(t, "the data nodes are in contact with all", func() bool {
		return len(n1.report().News.Responsive) == 2 && len(n2.report().News.Responsive) == 2
	})
	who := []string{"n2", "w"}
	owner := func(rev int64) gate.HeartbeatConfig {
		return gate.HeartbeatConfig{At: now(), ReadAt: now(), Owner: "n1", Rev: rev, Peers: who, TTL: 600 * ms, Until: now().Add(time.Hour)}
	}
	n1.client.Obey(owner(40))
	during(200*ms, func() { // in which others would have answered
		if left := n1.kernel.left(); left > 0 {
			t.Fatalf("the gate is open for %s by members that have read nothing", left)
		}
	})
	w.client.Obey(gate.HeartbeatConfig{At: now(), ReadAt: now(), Rev: 39})
	wait.Until(t, "the witness holds the gate open", func() bool { return n1.kernel.left() > 300*ms })
	wait.Until(t, "the owner's daemon knows", func() bool { return n1.report().News.Until.Sub(now()) > 300*ms })
	follow := owner(40)
	follow.Revoke = true
	n2.client.Obey(follow) // last: on a busy machine the owner may seem silent at once
	n1.stop()
	wait.Until(t, "the owner's record is closed", func() bool { return n2.report().News.RevokedRev == 40 })
	if left := n1.kernel.left(); left > 0 {
		safety.TwoPrimaries.Errorf(t, "it is closed, and the gate open for %s", left)
	}
}

// TestGap: a silence is measured, and told once.
func TestGap(t *testing.T) {
	port := freeport.Next(t)
	n1, w := start(t, "n1", port), start(t, "w", port)
	wait.Until(t, "the data node is in contact", func() bool { return slices.Equal(n1.report().News.Responsive, []string{"w"}) })
	w.stop()
	during(800*ms, func() {})
	start(t, "w", port)
	gaps := func() []Gap {
		n1.mu.Lock()
		defer n1.mu.Unlock()
		return slices.Clone(n1.gaps)
	}
	wait.Until(t, "the silence is told", func() bool { return len(gaps()) > 0 })
	during(time.Second, func() { // in which it would be told again
		g := gaps() // a busy machine makes more
		if once := slices.CompactFunc(slices.Clone(g), func(a, b Gap) bool { return a.At.Equal(b.At) }); len(once) != len(g) || g[0].For < leastGap {
			t.Fatalf("told %v", g)
		}
	})
}

// TestRenewal: a member with a new secret answers those who have the key of its former one,
// and they learn that there is another. The second renewal finds them with the first one's.
func TestRenewal(t *testing.T) {
	port := freeport.Next(t)
	n1, n2, w := start(t, "n1", port), start(t, "n2", port), start(t, "w", port)
	near := func() bool { return len(n1.report().News.Responsive) == 2 }
	wait.Until(t, "the data node is in contact with all", near)
	for _, of := range []string{"a new key of ", "another new key of "} {
		for _, m := range []*member{n2, w} {
			s := m.setup(port)
			s.Secret = []byte(of + m.name)
			m.client.Setup(s)
		}
		during(3*time.Second, func() {
			if !near() {
				t.Fatalf("with the former keys only %v answer", n1.report().News.Responsive)
			}
		})
		wait.Until(t, "its daemon is to ask for the new keys", func() bool { return len(n1.report().Mute) == 2 })
		s := n1.setup(port)
		for i, m := range s.Members {
			s.Members[i].Key = KeyFor([]byte(of+m.Name), "n1")
		}
		n1.client.Setup(s)
		wait.Until(t, "the new keys are the right ones", func() bool { return near() && len(n1.report().Mute) == 0 })
	}
}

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
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/wait"
)

// fakeKernel records the heartbeat deadline.
type fakeKernel struct {
	mu    sync.Mutex
	until gate.Instant
}

func (f *fakeKernel) RenewHeartbeat(_ context.Context, until gate.Instant) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.until = until
	return nil
}

func (f *fakeKernel) remaining() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.until.Sub(gate.SystemClock{}.Now())
}

// member is a heartbeat agent with its control client.
type member struct {
	name   string
	kernel fakeKernel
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

func (m *member) membership(port uint16) Membership {
	names := []string{"n1", "n2", "w"}
	addr := func(name string) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, byte(10 + slices.Index(names, name))}), port)
	}
	s := Membership{Self: m.name, Listen: addr(m.name), Secret: []byte("of " + m.name)}
	if m.name != "w" {
		s.PostgresPort = 5442
	}
	for _, other := range names {
		if other != m.name {
			s.Members = append(s.Members, Member{Name: other, Addr: addr(other), Key: DeriveKey([]byte("of "+other), m.name)})
		}
	}
	return s
}

func startMember(t *testing.T, name string, port uint16) *member {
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
		m.client.Run(ctx, func() { m.client.SetMembership(m.membership(port)) }, func(r Report) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.last, m.gaps = r, append(m.gaps, r.Gaps...)
		})
	})
	return m
}

func repeatFor(d time.Duration, do func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		do()
	}
}

// Three members run over a real network. The peers hold the owner's gate open while it sends heartbeats, and revoke its lease
// when it stops.
func TestLeaseGrantedAndRevoked(t *testing.T) {
	port := freeport.Next(t)
	n1, n2, w := startMember(t, "n1", port), startMember(t, "n2", port), startMember(t, "w", port)
	now := func() gate.Instant { return gate.SystemClock{}.Now() }
	wait.Until(t, "the data nodes are in contact with all", func() bool {
		return len(n1.report().Status.Responsive) == 2 && len(n2.report().Status.Responsive) == 2
	})
	peers := []string{"n2", "w"}
	owner := func(rev int64) gate.HeartbeatConfig {
		return gate.HeartbeatConfig{At: now(), ReadAt: now(), Owner: "n1", Rev: rev,
			Peers: peers, TTL: 600 * ms, Until: now().Add(time.Hour)}
	}
	n1.client.Configure(owner(40))
	repeatFor(200*ms, func() { // long enough for replies
		if left := n1.kernel.remaining(); left > 0 {
			t.Fatalf("the gate is open for %s by members that have read nothing", left)
		}
	})
	w.client.Configure(gate.HeartbeatConfig{At: now(), ReadAt: now(), Rev: 39})
	wait.Until(t, "the witness holds the gate open", func() bool { return n1.kernel.remaining() > 300*ms })
	wait.Until(t, "the owner's daemon knows", func() bool { return n1.report().Status.Until.Sub(now()) > 300*ms })
	candidate := owner(40)
	candidate.Revoke = true
	n2.client.Configure(candidate) // last: on a busy machine the owner may seem silent at once
	n1.stop()
	wait.Until(t, "the owner's record is closed", func() bool { return n2.report().Status.RevokedRev == 40 })
	if left := n1.kernel.remaining(); left > 0 {
		safety.SplitBrain.Errorf(t, "it is closed, and the gate open for %s", left)
	}
}

func TestGapIsReportedOnce(t *testing.T) {
	port := freeport.Next(t)
	n1, w := startMember(t, "n1", port), startMember(t, "w", port)
	wait.Until(t, "the data node is in contact", func() bool { return slices.Equal(n1.report().Status.Responsive, []string{"w"}) })
	w.stop()
	repeatFor(800*ms, func() {})
	startMember(t, "w", port)
	gaps := func() []Gap {
		n1.mu.Lock()
		defer n1.mu.Unlock()
		return slices.Clone(n1.gaps)
	}
	wait.Until(t, "the silence is told", func() bool { return len(gaps()) > 0 })
	repeatFor(time.Second, func() { // long enough for a duplicate report
		g := gaps() // a busy machine causes extra gaps
		if once := slices.CompactFunc(slices.Clone(g), func(a, b Gap) bool { return a.At.Equal(b.At) }); len(once) != len(g) ||
			g[0].For < minGap {
			t.Fatalf("told %v", g)
		}
	})
}

// After a rotation a member still accepts the previous keys, and its peers learn that their keys are stale. The second rotation
// starts from the keys of the first.
func TestSecretRotation(t *testing.T) {
	port := freeport.Next(t)
	n1, n2, w := startMember(t, "n1", port), startMember(t, "n2", port), startMember(t, "w", port)
	allResponsive := func() bool { return len(n1.report().Status.Responsive) == 2 }
	wait.Until(t, "the data node is in contact with all", allResponsive)
	for _, prefix := range []string{"a new key of ", "another new key of "} {
		for _, m := range []*member{n2, w} {
			s := m.membership(port)
			s.Secret = []byte(prefix + m.name)
			m.client.SetMembership(s)
		}
		repeatFor(3*time.Second, func() {
			if !allResponsive() {
				t.Fatalf("with the former keys only %v answer", n1.report().Status.Responsive)
			}
		})
		wait.Until(t, "its daemon is to ask for the new keys", func() bool { return len(n1.report().StaleKeys) == 2 })
		s := n1.membership(port)
		for i, m := range s.Members {
			s.Members[i].Key = DeriveKey([]byte(prefix+m.Name), "n1")
		}
		n1.client.SetMembership(s)
		wait.Until(t, "the new keys are the right ones", func() bool { return allResponsive() && len(n1.report().StaleKeys) == 0 })
	}
}

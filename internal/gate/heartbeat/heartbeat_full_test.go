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

// remaining returns how long the heartbeat lease still holds the gate open. It is not positive if the gate is closed.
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
	gaps []Gap // of all reports so far
}

func (m *member) report() Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

func (m *member) reportedGaps() []Gap {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.gaps)
}

// membership describes a cluster of the data nodes n1 and n2 and the witness w, each with its own loopback address.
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

// startMember starts a heartbeat agent, and connects to it as its daemon would.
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

// repeatFor calls do every 10 ms for d, to check that something does not happen.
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
	wait.Until(t, "n1 and n2 each report both peers as responsive", func() bool {
		return len(n1.report().Status.Responsive) == 2 && len(n2.report().Status.Responsive) == 2
	})
	const revision, ttl = 40, 600 * ms
	recordOfN1 := func() gate.HeartbeatConfig {
		return gate.HeartbeatConfig{At: now(), ReadAt: now(), Owner: "n1", Rev: revision,
			Peers: []string{"n2", "w"}, TTL: ttl, Until: now().Add(time.Hour)}
	}

	// A member grants no lease until its daemon has read the record.
	n1.client.Configure(recordOfN1())
	repeatFor(200*ms, func() { // long enough for replies
		if left := n1.kernel.remaining(); left > 0 {
			t.Fatalf("n1's gate is open for %s, although no peer has read the record", left)
		}
	})

	// The first record that a member reads may have been revoked before its start, so it grants leases only for newer ones.
	w.client.Configure(gate.HeartbeatConfig{At: now(), ReadAt: now(), Rev: revision - 1})
	wait.Until(t, "the witness's grants hold n1's gate open", func() bool { return n1.kernel.remaining() > ttl/2 })
	wait.Until(t, "n1 reports its heartbeat lease", func() bool { return n1.report().Status.Until.Sub(now()) > ttl/2 })

	// n2 becomes a candidate only now, because on a busy machine it may take n1 for silent at once.
	candidate := recordOfN1()
	candidate.Revoke = true
	n2.client.Configure(candidate)
	n1.stop()
	wait.Until(t, "n2 reports n1's lease as revoked", func() bool { return n2.report().Status.RevokedRev == revision })
	if left := n1.kernel.remaining(); left > 0 {
		safety.SplitBrain.Errorf(t, "n1's lease is revoked, but its gate stays open for %s", left)
	}
}

// A gap is a period in which no peer replies. n1's only running peer stops for a while, and n1 must report that gap exactly once.
func TestGapIsReportedOnce(t *testing.T) {
	port := freeport.Next(t)
	n1, w := startMember(t, "n1", port), startMember(t, "w", port)
	wait.Until(t, "n1 reports the witness as responsive", func() bool { return slices.Equal(n1.report().Status.Responsive, []string{"w"}) })

	w.stop()
	repeatFor(2*minGap, func() {}) // the gap
	startMember(t, "w", port)

	wait.Until(t, "n1 reports a gap", func() bool { return len(n1.reportedGaps()) > 0 })
	repeatFor(time.Second, func() { // long enough for a duplicate report
		gaps := n1.reportedGaps()
		if gaps[0].For < minGap {
			t.Fatalf("n1 reported a gap of less than %s: %v", minGap, gaps)
		}
		// A busy machine causes further gaps, so only one with the same end is a duplicate.
		distinct := slices.CompactFunc(slices.Clone(gaps), func(a, b Gap) bool { return a.At.Equal(b.At) })
		if len(distinct) != len(gaps) {
			t.Fatalf("n1 reported a gap twice: %v", gaps)
		}
	})
}

// After a rotation a member still accepts the previous keys, and its peers learn that their keys are stale. The second rotation
// starts from the keys of the first.
func TestSecretRotation(t *testing.T) {
	port := freeport.Next(t)
	n1, n2, w := startMember(t, "n1", port), startMember(t, "n2", port), startMember(t, "w", port)
	allResponsive := func() bool { return len(n1.report().Status.Responsive) == 2 }
	wait.Until(t, "n1 reports both peers as responsive", allResponsive)
	for _, prefix := range []string{"a new key of ", "another new key of "} {
		for _, m := range []*member{n2, w} {
			s := m.membership(port)
			s.Secret = []byte(prefix + m.name)
			m.client.SetMembership(s)
		}
		repeatFor(3*time.Second, func() {
			if !allResponsive() {
				t.Fatalf("only %v still answer n1's requests with the previous keys", n1.report().Status.Responsive)
			}
		})
		wait.Until(t, "n1 reports both keys as stale", func() bool { return len(n1.report().StaleKeys) == 2 })
		s := n1.membership(port)
		for i, m := range s.Members {
			s.Members[i].Key = DeriveKey([]byte(prefix+m.Name), "n1")
		}
		n1.client.SetMembership(s)
		wait.Until(t, "both peers accept the new keys", func() bool { return allResponsive() && len(n1.report().StaleKeys) == 0 })
	}
}

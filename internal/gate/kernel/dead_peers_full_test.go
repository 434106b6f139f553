//go:build full

package kernel

import (
	"errors"
	"io"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// Two clients accept no data: the first is slow, and the second's host is unreachable.
func TestKillMatchingSparesSlowClient(t *testing.T) {
	h := newHost(t)
	h.open(Owner, longTTL)
	slow, dead := h.connect(h.routes[2]), h.connect(h.routes[3])
	const size = 32 << 20 // exceeds the socket buffers
	sent := make(chan error, 1)
	go func() {
		_, err := slow.server.Write(make([]byte, size))
		sent <- err
	}()
	nft(t, h.routes[3].from, "table ip6 gone { chain in { type filter hook input priority 0; policy drop; }; }")
	if _, err := dead.server.Write([]byte("COMMIT\n")); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a session whose peer is gone ends", func() bool {
		n, err := h.k.KillMatching(t.Context(), []PortFilter{{Local: testPort}, {Remote: 1}},
			func(s Session) bool { return s.IsPeerDead(shortTimeout) })
		must.Succeed(t, err)
		return n > 0
	})
	if _, err := dead.server.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) {
		t.Errorf("the session whose peer is gone ends with %v", err)
	}
	if n, err := io.CopyN(io.Discard, slow.client, size); err != nil {
		t.Errorf("the slow client received %d bytes: %v", n, err)
	}
	must.Succeed(t, <-sent)

	// Match the client side of a session by port and UID.
	s := h.connect(h.routes[0])
	if n, err := h.k.CountSessions(t.Context(), PortFilter{Remote: testPort}); n != 1 || err != nil {
		t.Errorf("%d sessions from this host, %v", n, err)
	}
	for _, tc := range []struct {
		ports PortFilter
		uid   uint32
		want  int
	}{{PortFilter{Remote: testPort + 1}, 0, 0}, {PortFilter{Remote: testPort}, 1, 0}, {PortFilter{Remote: testPort}, 0, 1}} {
		n, err := h.k.KillMatching(t.Context(), []PortFilter{tc.ports},
			func(s Session) bool { return s.UID == tc.uid && s.Remote.Addr().IsLoopback() })
		if n != tc.want || err != nil {
			t.Errorf("%+v: %d ended, %v", tc, n, err)
		}
	}
	if _, err := s.client.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) {
		t.Errorf("the client's end: %v", err)
	}
}

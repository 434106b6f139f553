//go:build full

package kernel

import (
	"errors"
	"io"
	"testing"

	"golang.org/x/sys/unix"
)

// TestEndWhere has two clients that take no data: one is slow, the host of the other
// is gone.
func TestEndWhere(t *testing.T) {
	h := newHost(t)
	h.open(Owner, long)
	slow, gone := h.connect(h.ways[2]), h.connect(h.ways[3])
	const much = 32 << 20 // more than the buffers take
	sent := make(chan error, 1)
	go func() {
		_, err := slow.server.Write(make([]byte, much))
		sent <- err
	}()
	nft(t, h.ways[3].from, "table ip6 gone { chain in { type filter hook input priority 0; policy drop; }; }")
	if _, err := gone.server.Write([]byte("COMMIT\n")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a session whose peer is gone ends", func() bool {
		n, err := h.k.EndWhere(t.Context(), []Ends{{Local: testPort}, {Remote: 1}}, func(s Session) bool { return s.Gone(moment) })
		must(t, err)
		return n > 0
	})
	if _, err := gone.server.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) {
		t.Errorf("the session whose peer is gone ends with %v", err)
	}
	if n, err := io.CopyN(io.Discard, slow.client, much); err != nil {
		t.Errorf("the slow client received %d bytes: %v", n, err)
	}
	must(t, <-sent)

	// The other end of a session, by port and user.
	s := h.connect(h.ways[0])
	if n, err := h.k.Count(t.Context(), Ends{Remote: testPort}); n != 1 || err != nil {
		t.Errorf("%d sessions from this host, %v", n, err)
	}
	for _, tc := range []struct {
		ports Ends
		uid   uint32
		want  int
	}{{Ends{Remote: testPort + 1}, 0, 0}, {Ends{Remote: testPort}, 1, 0}, {Ends{Remote: testPort}, 0, 1}} {
		n, err := h.k.EndWhere(t.Context(), []Ends{tc.ports}, func(s Session) bool { return s.UID == tc.uid && s.Remote.Addr().IsLoopback() })
		if n != tc.want || err != nil {
			t.Errorf("%+v: %d ended, %v", tc, n, err)
		}
	}
	if _, err := s.client.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) {
		t.Errorf("the client's end: %v", err)
	}
}

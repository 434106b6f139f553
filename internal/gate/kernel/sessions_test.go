//go:build integration || full

package kernel

import (
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

// The reply to a COMMIT that finished too late stays in the socket, even after the server exits. It must not reach the client
// when the gate reopens under another ownership.
func TestKillSessionsDiscardsReplies(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	for _, w := range h.routes {
		for name, end := range map[string]func(*session) error{
			"server gone":   func(s *session) error { return s.server.Close() },
			"server living": func(*session) error { return nil },
		} {
			t.Run(w.name+", "+name, func(t *testing.T) {
				h.open(Owner, longTTL)
				s := h.connect(w)
				must.Succeed(t, s.sendRequest(waitTimeout))
				must.Succeed(t, h.k.CloseGate(t.Context()))
				if _, err := s.server.Write([]byte("COMMIT\n")); err != nil {
					t.Fatal(err)
				}
				must.Succeed(t, end(s))
				n, err := h.k.KillSessions(t.Context())
				if err != nil || n == 0 {
					t.Errorf("ended %d sessions, error %v", n, err)
				}
				h.open(Replica, longTTL)
				if err := receive(s.client, s.fromServer, "COMMIT\n", 8*shortTimeout); err == nil {
					safety.SplitBrain.Errorf(t, "the client received the answer")
				}
				if name == "server living" {
					if _, err := s.server.Write([]byte("COMMIT\n")); err == nil {
						t.Error("the server can still answer")
					}
				}
				h.connect(w).mustRoundTrip()
			})
		}
	}
}

func TestKillSessionsSparesOtherPorts(t *testing.T) {
	h := newHost(t)
	h.open(Owner, longTTL)
	k := newKernel(t, h.ns, testPort+1)
	sessions := h.connectAll()
	if n, err := k.KillSessions(t.Context()); n != 0 || err != nil {
		t.Errorf("ended %d sessions, error %v", n, err)
	}
	for _, s := range sessions {
		s.mustRoundTrip()
	}
}

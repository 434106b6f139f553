//go:build integration || full

package kernel

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
)

func TestClosedAfterInstall(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.expectAllDropped(nil)
}

func TestOnlyOpenGatePassesTraffic(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	for _, role := range []Role{Owner, Replica, Owner} {
		h.open(role, longTTL)
		for _, s := range h.connectAll() {
			s.mustRoundTrip()
		}
		s := h.state()
		if !s.Open || s.Role != role || s.Remaining <= 0 || s.Remaining > longTTL || s.Moved || s.Dropped.Packets != 0 {
			t.Errorf("state is %+v, want open as %s and nothing dropped", s, role)
		}
	}
	sessions := h.connectAll()
	must.Succeed(t, h.k.CloseGate(t.Context()))
	h.expectAllDropped(sessions)
	if s := h.state(); s.Open || s.Role != "" || s.Dropped.Bytes == 0 {
		t.Errorf("state is %+v, want shut and bytes counted", s)
	}
}

// Foreign tables accept all traffic before and after the gate.
func TestOtherTablesCannotOpenGate(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	for _, priority := range []int{-300, -21, -20, -19, 0, 100} {
		name := fmt.Sprintf("other%d", priority+1000)
		for _, hook := range []string{"input", "output"} {
			nft(t, h.ns,
				"add table inet "+name,
				fmt.Sprintf("add chain inet %s %s { type filter hook %s priority %d; policy accept; }", name, hook, hook, priority),
				fmt.Sprintf("add rule inet %s %s ct state established,related accept", name, hook),
				fmt.Sprintf("add rule inet %s %s tcp dport 5442 accept", name, hook))
		}
	}
	h.open(Owner, longTTL)
	sessions := h.connectAll()
	for _, s := range sessions {
		s.mustRoundTrip()
	}
	must.Succeed(t, h.k.CloseGate(t.Context()))
	h.expectAllDropped(sessions)
}

// A closed gate affects neither other local ports nor the same port on another host.
func TestOtherConnectionsUnaffected(t *testing.T) {
	h := newHost(t)
	for _, tc := range []struct {
		from, at netns.NsHandle
		address  string
	}{
		{h.routes[2].from, h.ns, "10.9.0.1:5432"}, {h.ns, h.ns, "[::1]:5432"},
		{h.ns, h.routes[2].from, "10.9.0.2:5442"}, {h.ns, h.routes[2].from, "[fd00:9::2]:5442"},
	} {
		var l net.Listener
		inNS(t, tc.at, func() (err error) {
			l, err = net.Listen("tcp", tc.address)
			return err
		})
		inNS(t, tc.from, func() error {
			c, err := net.DialTimeout("tcp", tc.address, waitTimeout)
			if err == nil {
				err = c.Close()
			}
			return err
		})
		must.Succeed(t, l.Close())
	}
	if n := h.dropped(); n != 0 {
		t.Errorf("%d packets were dropped", n)
	}
}

// A COMMIT reaches the old primary in time but finishes too late. The client must not get the reply unless the gate reopens.
func TestInFlightReplyIsBlocked(t *testing.T) {
	h := newHost(t)
	for _, rt := range h.routes {
		t.Run(rt.name, func(t *testing.T) {
			h.open(Owner, longTTL)
			s := h.connect(rt)
			must.Succeed(t, s.sendRequest(waitTimeout))
			// Let the gate expire.
			h.openBriefly(Owner)
			h.waitClosed()
			before := h.dropped()
			expectDropped(t, s.route.name+": an answer", s.sendReply(shortTimeout))
			if h.dropped() == before {
				t.Error("the answer was not counted as dropped")
			}
			h.open(Owner, longTTL)
			if err := receive(s.client, s.fromServer, "COMMIT\n", waitTimeout); err != nil {
				t.Errorf("the client did not receive the answer when the gate was open again: %v", err)
			}
			s.mustRoundTrip()
		})
	}
}

// Once ownership has moved to another node, the closed gate resets connections so that clients do not wait.
func TestMovedResetsConnections(t *testing.T) {
	h := newHost(t)
	for _, rt := range h.routes {
		t.Run(rt.name, func(t *testing.T) {
			h.open(Owner, longTTL)
			idle, busy := h.connect(rt), h.connect(rt)
			must.Succeed(t, busy.sendRequest(waitTimeout))
			must.Succeed(t, h.k.SetMoved(t.Context(), true))
			if s := h.state(); !s.Installed || s.Open || s.Role != "" || !s.Moved {
				t.Fatalf("state is %+v, want shut and moved", s)
			}
			before := h.state()
			expectDropped(t, busy.route.name+": an answer", busy.sendReply(shortTimeout))
			if h.dropped() == before.Dropped.Packets {
				t.Error("the answer was not counted as dropped")
			}
			for _, s := range []*session{idle, busy} {
				if _, err := s.client.Write([]byte("SELECT 1\n")); err != nil {
					t.Fatal(err)
				}
				if err := receive(s.client, s.fromServer, "", waitTimeout); !errors.Is(err, unix.ECONNRESET) {
					t.Errorf("an established session ends with %v, want a reset", err)
				}
			}
			if _, err := h.dial(rt, waitTimeout); !errors.Is(err, unix.ECONNREFUSED) {
				t.Errorf("connecting gives %v, want a refusal", err)
			}
			if s := h.state(); s.Reset.Packets < before.Reset.Packets+3 || s.Reset.Bytes <= before.Reset.Bytes {
				t.Errorf("resets went from %+v to %+v, want at least 3 more", before.Reset, s.Reset)
			}
			must.Succeed(t, h.k.SetMoved(t.Context(), false))
			if s := h.state(); s.Open || s.Moved {
				t.Errorf("state is %+v, want plainly shut", s)
			}
			_, err := h.dial(rt, shortTimeout)
			expectDropped(t, rt.name+": a new connection", err)
		})
	}
}

func TestOpenClearsMoved(t *testing.T) {
	h := newHost(t)
	must.Succeed(t, h.k.SetMoved(t.Context(), true))
	must.Succeed(t, h.k.Install(t.Context()))
	must.Succeed(t, h.k.CloseGate(t.Context()))
	if err := h.k.Open(t.Context(), Owner, deadlineIn(0)); !errors.Is(err, ErrExpired) {
		t.Errorf("error is %v, want ErrLate", err)
	}
	if s := h.state(); !s.Moved || s.Open {
		t.Errorf("state is %+v: Install, Shut and a late Open must leave moved alone", s)
	}
	h.open(Replica, longTTL)
	if s := h.state(); s.Moved || !s.Open {
		t.Errorf("state is %+v, want open and not moved", s)
	}
	must.Succeed(t, h.k.SetMoved(t.Context(), false))
	if s := h.state(); !s.Open {
		t.Errorf("state is %+v: moved off must leave an open gate open", s)
	}
	must.Succeed(t, h.k.SetMoved(t.Context(), true))
	h.open(Owner, longTTL)
	h.openBriefly(Owner)
	h.waitClosed()
	if _, err := h.dial(h.routes[2], shortTimeout); !timedOut(err) {
		t.Errorf("after Open has ended moved, connecting to a gate that ran out gives %v, want a timeout", err)
	}
}

package cluster

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
)

func TestJoinThroughNAT(t *testing.T) {
	s := newTestServer(t)
	s.srv.APIAddr = s.addr
	tok := s.createToken(t, TokenSpec{Role: RoleWitness})
	req := newJoinRequest(t, "witness", RoleWitness, 3)
	const forwarded = "forwarded.invalid:8432"
	tok.Addrs = []string{forwarded}
	try := func(hasRoute bool) error {
		opts := noRetry
		opts.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != forwarded && !hasRoute {
				return nil, syscall.ENETUNREACH
			}
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 3)}}
			return d.DialContext(ctx, network, s.addr)
		}
		_, err := Join(testContext(t), tok, func(Hello) (JoinRequest, error) { return req, nil }, opts)
		return err
	}
	for hasRoute, want := range map[bool]string{false: "has the address " + s.addr, true: "arrives from 127.0.0.3"} {
		if err := try(hasRoute); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "NAT") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if members, _, err := s.store.Members(testContext(t)); err != nil || len(members) != 1 {
		t.Errorf("the members after the refusals: %v, %v", members, err)
	}
	req.Addr = netip.MustParseAddr("127.0.0.3")
	if err := try(true); err != nil {
		t.Errorf("the same token without NAT: %v", err)
	}
}

package host

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// boundDialTimeout allows for one lost packet, and leaves the caller time for a second attempt.
const boundDialTimeout = 2500 * time.Millisecond

// DialPreferring returns a TCP dialer for a host that is not a node yet. It connects from own, if that is valid. If this fails, it lets the
// kernel choose the source, so that the cluster can explain what is wrong with the address.
func DialPreferring(own netip.Addr) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if chosen, _ := SourceAddress(addr); own.IsValid() && chosen != own { // a route may exist only from own
			bound := net.Dialer{LocalAddr: &net.TCPAddr{IP: own.AsSlice()}, Timeout: boundDialTimeout}
			if conn, err := bound.DialContext(ctx, network, addr); err == nil {
				return conn, nil
			}
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
}

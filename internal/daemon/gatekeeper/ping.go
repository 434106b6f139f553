package gatekeeper

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"syscall"
	"time"

	"pgha/internal/node"
)

// A ping asks whether the node of a silent standby is alive, by opening a TLS connection to its daemon. The two steps have their own
// timeouts, so that a failed host is noticed soon and a busy one is not mistaken for it.
const (
	// hostPingTimeout bounds the TCP handshake, which the kernel answers at once under any load.
	hostPingTimeout = 200 * time.Millisecond
	// daemonPingTimeout bounds the TLS handshake. Among 200 queries on one core, the daemon can need more than 400 ms to answer.
	daemonPingTimeout = time.Second
)

// pingMember reports whether the node of a member is alive.
func pingMember(ctx context.Context, n *node.Node, name string) bool {
	for _, m := range n.World().Members {
		if m.Name == name {
			config := n.Certs.ClientConfig(n.VerifyPeer)
			config.ServerName = m.Addr.String()
			return ping(ctx, m.APIAddr(), config, n.TimeoutFor(name, hostPingTimeout), n.TimeoutFor(name, daemonPingTimeout))
		}
	}
	return true // not a member: no evidence of failure
}

// ping reports whether addr responds. Any response counts, including a refused or reset connection and a failed handshake.
func ping(ctx context.Context, addr string, config *tls.Config, hostTimeout, daemonTimeout time.Duration) bool {
	dialer := net.Dialer{Timeout: hostTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)
	}
	session := tls.Client(conn, config)
	defer func() { _ = session.Close() }()
	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	return !errors.Is(session.HandshakeContext(ctx), context.DeadlineExceeded)
}

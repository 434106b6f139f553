package server

import (
	"net"
	"net/netip"
	"sync"
)

// Limits on concurrent API connections. Anonymous hosts can connect while a join token is valid, or from a client's or member's
// network. They must not crowd out members, whose calls decide leadership.
const (
	maxAnonymousConns      = 16 // per network, see sourcePrefix
	maxTotalAnonymousConns = 128
	maxSessionConns        = 32 // per address with a web session
	maxTotalSessionConns   = 128
	maxMemberConns         = 256 // per member
)

// sourceClass selects the connection limits for a source address.
type sourceClass int

const (
	classAnonymous sourceClass = iota
	classSession               // the address of a logged-in browser
	classMember
)

// limitListener immediately closes connections that exceed a limit.
type limitListener struct {
	net.Listener
	classify func(netip.Addr) sourceClass

	mu     sync.Mutex
	open   map[netip.Prefix]int
	totals [classMember]int // by class; members have no total
}

// canAccept reports whether a source may open another connection. open counts the source's connections, and total those of its
// whole class.
func canAccept(class sourceClass, open, total int) bool {
	switch class {
	case classMember:
		return open < maxMemberConns
	case classSession:
		return open < maxSessionConns && total < maxTotalSessionConns
	}
	return open < maxAnonymousConns && total < maxTotalAnonymousConns
}

// sourcePrefix returns the key under which connections are counted: the address, or its /64 for an anonymous IPv6 host, which can
// choose any address in it.
func sourcePrefix(a netip.Addr, class sourceClass) netip.Prefix {
	bits := a.BitLen()
	if a.Is6() && class == classAnonymous {
		bits = 64
	}
	p, err := a.WithZone("").Prefix(bits)
	if err != nil {
		return netip.Prefix{} // invalid addresses share one key
	}
	return p
}

// Accept waits for a connection that is within the limits.
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		addr := from.Addr().Unmap()
		class := l.classify(addr)
		if release, ok := l.acquire(sourcePrefix(addr, class), class); ok {
			return &countedConn{Conn: conn, release: release}, nil
		}
		_ = conn.Close() // over the limit
	}
}

func (l *limitListener) acquire(from netip.Prefix, class sourceClass) (release func(), ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	total := 0
	if class != classMember {
		total = l.totals[class]
	}
	if !canAccept(class, l.open[from], total) {
		return nil, false
	}
	l.addCount(from, class, 1)
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.addCount(from, class, -1)
	}), true
}

// addCount must be called with mu held.
func (l *limitListener) addCount(from netip.Prefix, class sourceClass, delta int) {
	if l.open == nil {
		l.open = map[netip.Prefix]int{}
	}
	l.open[from] += delta
	if l.open[from] == 0 {
		delete(l.open, from)
	}
	if class != classMember {
		l.totals[class] += delta
	}
}

// countedConn counts toward the limits until it is closed.
type countedConn struct {
	net.Conn
	release func()
}

// Close closes the connection.
func (c *countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

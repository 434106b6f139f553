package server

import (
	"net"
	"net/netip"
	"sync"
)

// Connections to the API that are open at a time. Strangers may connect while a
// join token is open, and whoever shares a client's or a member's network; what
// they hold open must leave room for the members, whose calls decide over the
// leadership.
const (
	strangerConns  = 16  // of one network, see crowd.network
	strangersConns = 128 // of all networks together
	guestConns     = 32  // of one address from which somebody has logged in to the page
	guestsConns    = 128 // of all of those together
	memberConns    = 256 // of one member
)

// standing is what the listener knows of a source.
type standing int

const (
	stranger standing = iota
	guest             // a browser that has logged in, and those that share its address
	member
)

// crowd is a listener that closes at once what is too much.
type crowd struct {
	net.Listener
	who func(netip.Addr) standing

	mu   sync.Mutex
	open map[netip.Prefix]int
	all  [member]int // of strangers, and of guests
}

// mayEnter decides whether one more connection of a source is let in, which has
// this many open; all is how many all sources of its standing have.
func mayEnter(s standing, open, all int) bool {
	switch s {
	case member:
		return open < memberConns
	case guest:
		return open < guestConns && all < guestsConns
	}
	return open < strangerConns && all < strangersConns
}

// source groups what one stranger can choose freely; a member is its address.
func source(a netip.Addr, s standing) netip.Prefix {
	bits := a.BitLen()
	if a.Is6() && s == stranger {
		bits = 64
	}
	p, err := a.WithZone("").Prefix(bits)
	if err != nil {
		return netip.Prefix{} // no address: one group for all of those
	}
	return p
}

// Accept waits for a connection that may stay.
func (c *crowd) Accept() (net.Conn, error) {
	for {
		conn, err := c.Listener.Accept()
		if err != nil {
			return nil, err
		}
		from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		addr := from.Addr().Unmap()
		s := c.who(addr)
		if leave, ok := c.enter(source(addr, s), s); ok {
			return &visit{Conn: conn, leave: leave}, nil
		}
		_ = conn.Close() // who sent it is told by that
	}
}

func (c *crowd) enter(from netip.Prefix, s standing) (leave func(), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := 0
	if s != member {
		all = c.all[s]
	}
	if !mayEnter(s, c.open[from], all) {
		return nil, false
	}
	c.count(from, s, 1)
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.count(from, s, -1)
	}), true
}

// count is called with mu held.
func (c *crowd) count(from netip.Prefix, s standing, by int) {
	if c.open == nil {
		c.open = map[netip.Prefix]int{}
	}
	if c.open[from] += by; c.open[from] == 0 {
		delete(c.open, from)
	}
	if s != member {
		c.all[s] += by
	}
}

// visit is a connection that counts until it is closed.
type visit struct {
	net.Conn
	leave func()
}

// Close closes the connection.
func (v *visit) Close() error {
	v.leave()
	return v.Conn.Close()
}

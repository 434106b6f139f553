package kernel

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/nftwatch"
)

// The kernel's interface to sockets, linux/sock_diag.h and linux/inet_diag.h.
const (
	sockDiagByFamily = 20
	sockDestroy      = 21
	diagHeaderLen    = 8  // of a request, before the socket's id
	diagIDLen        = 48 // the id: ports, addresses, interface, cookie
	diagMsgID        = 4  // offset of the id in a reply
)

// sessionStates are the TCP states in which a socket may have data to send: all but LISTEN, TIME_WAIT, SYN_RECV and NEW_SYN_RECV.
const sessionStates = ^uint32(1<<10 | 1<<6 | 1<<3 | 1<<12)

// KillSessions destroys every TCP session on the local port and returns their number. The gate must be closed. It fails on a
// kernel without CONFIG_INET_DIAG_DESTROY.
//
// A closed gate blocks replies but does not discard them. They stay in the socket, and the kernel retransmits them for a minute
// or more, even after the process has exited. Replies from an ended ownership must be discarded before the gate opens under
// another.
func (k *Kernel) KillSessions(ctx context.Context) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	n, err := k.killSessions()
	if err != nil {
		return n, fmt.Errorf("close sessions on port %d: %w", k.port, nftwatch.Explain(err))
	}
	return n, nil
}

func (k *Kernel) killSessions() (killed int, err error) {
	err = k.forEachSession(sessionStates, func(conn *netlink.Conn, family byte, id []byte) error {
		return destroySocket(conn, family, sessionStates, id, &killed)
	})
	return killed, err
}

// destroySocket destroys a socket and counts it, unless it is already closed.
func destroySocket(conn *netlink.Conn, family byte, states uint32, id []byte, killed *int) error {
	_, err := conn.Execute(diagRequest(sockDestroy, netlink.Request|netlink.Acknowledge, family, states, id))
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case err != nil:
		return fmt.Errorf("destroy socket: %w", err)
	}
	*killed++
	return nil
}

// forEachSession calls f with the struct inet_diag_sockid of each socket on the port in the given states, until f fails.
func (k *Kernel) forEachSession(states uint32, f func(conn *netlink.Conn, family byte, id []byte) error) (err error) {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, &netlink.Config{NetNS: k.netns})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		var id [diagIDLen]byte
		binary.BigEndian.PutUint16(id[:], k.port)
		found, err := conn.Execute(diagRequest(sockDiagByFamily, netlink.Request|netlink.Dump, family, states, id[:]))
		if err != nil {
			return fmt.Errorf("list sockets: %w", err)
		}
		for _, m := range found {
			if len(m.Data) < diagMsgID+diagIDLen {
				return errors.New("decode socket: message too short")
			}
			id := m.Data[diagMsgID : diagMsgID+diagIDLen]
			if binary.BigEndian.Uint16(id) != k.port {
				continue
			}
			if err := f(conn, family, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// diagRequest builds a struct inet_diag_req_v2.
func diagRequest(kind netlink.HeaderType, flags netlink.HeaderFlags, family byte, states uint32, id []byte) netlink.Message {
	data := make([]byte, diagHeaderLen, diagHeaderLen+diagIDLen)
	data[0], data[1] = family, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(data[4:], states)
	return netlink.Message{Header: netlink.Header{Type: kind, Flags: flags}, Data: append(data, id...)}
}

// LacksSocketDestroy reports whether the kernel is known to lack CONFIG_INET_DIAG_DESTROY, which KillSessions needs.
func LacksSocketDestroy() bool {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	// No socket has port 0, and the kernel checks for support before it searches.
	return errors.Is(destroySocket(conn, unix.AF_INET, sessionStates, make([]byte, diagIDLen), new(int)), unix.EOPNOTSUPP)
}

package kernel

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"pgha/internal/base/nftwatch"
)

// Session is this host's end of a TCP session.
type Session struct {
	Local, Remote netip.AddrPort
	UID           uint32 // socket owner
	// Retries counts the retransmissions or zero-window probes since the peer's last sign of life.
	Retries int
	// Probing is set while the peer's window is zero and only probes are sent.
	Probing      bool
	RTO          time.Duration // the retransmission timeout, which doubles with each retry
	NextRetry    time.Duration // the time left until the next retry
	SinceLastAck time.Duration
	Unanswered   bool // this host has sent no data yet
}

// IsPeerDead reports whether the peer has ignored repeated retries for limit, so its host is down or partitioned. A live peer
// that does not read still answers every zero-window probe. TCP_USER_TIMEOUT would disconnect both.
func (s Session) IsPeerDead(limit time.Duration) bool {
	if s.SinceLastAck < limit {
		return false
	}
	if s.Probing {
		return s.Retries >= 3 // probes may be minutes apart by now
	}
	// Idle time before there was data to send does not count.
	hasRetriedLongEnough := s.Retries >= 5 && s.retransmittingFor() >= limit
	// An ACK that covers no new data does not reset Retries, so the last two retries must have had no reply at all.
	lastRetriesUnanswered := s.SinceLastAck >= s.RTO*3/2
	return hasRetriedLongEnough && lastRetriesUnanswered
}

// retransmittingFor returns the sum of the past backoff intervals, each half of the next, and the elapsed part of the current interval.
func (s Session) retransmittingFor() time.Duration { return 2*s.RTO - s.RTO>>s.Retries - s.NextRetry }

// PortFilter selects sessions by port; 0 matches any port.
type PortFilter struct{ Local, Remote uint16 }

const (
	// establishedStates are the TCP states of sessions that were once established, which excludes SYN_SENT.
	establishedStates = sessionStates &^ (1 << 2)

	diagInfo = 2 // INET_DIAG_INFO: a struct tcp_info with each socket

	// Offsets and values in struct inet_diag_msg and struct tcp_info.
	diagTimer, diagRetrans, diagExpires, diagUID, diagMsgLen = 2, 3, 52, 64, 72
	infoRTO, infoLastAckRecv, infoDataSegsOut                = 8, 56, 156

	timerRetransmit, timerProbe = 1, 4
)

// KillMatching resets the sessions of any process that satisfy both ports and match, and returns their number. Both endpoints are
// notified.
func (k *Kernel) KillMatching(ctx context.Context, ports []PortFilter, match func(Session) bool) (killed int, err error) {
	err = k.forEachMatching(ctx, ports, func(conn *netlink.Conn, s Session, family byte, id []byte) error {
		if !match(s) {
			return nil
		}
		return destroySocket(conn, family, establishedStates, id, &killed)
	})
	if err != nil {
		return killed, fmt.Errorf("close sessions: %w", nftwatch.Explain(err))
	}
	return killed, nil
}

// CountSessions returns the number of sessions of any process that match ports.
func (k *Kernel) CountSessions(ctx context.Context, ports PortFilter) (n int, err error) {
	err = k.forEachMatching(ctx, []PortFilter{ports}, func(*netlink.Conn, Session, byte, []byte) error {
		n++
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("count sessions: %w", nftwatch.Explain(err))
	}
	return n, nil
}

// ListSessions returns the sessions of any process that match ports.
func (k *Kernel) ListSessions(ctx context.Context, ports []PortFilter) (sessions []Session, err error) {
	err = k.forEachMatching(ctx, ports, func(_ *netlink.Conn, s Session, _ byte, _ []byte) error {
		sessions = append(sessions, s)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list sessions: %w", nftwatch.Explain(err))
	}
	return sessions, nil
}

// DropTimeWait destroys the sockets of a local address that are in TIME_WAIT and match ports. It fails on kernels that cannot.
func (k *Kernel) DropTimeWait(ctx context.Context, local netip.Addr, ports []PortFilter) (dropped int, err error) {
	const timeWait = 1 << 6
	err = k.forEachInState(ctx, timeWait, ports, func(conn *netlink.Conn, s Session, family byte, id []byte) error {
		if s.Local.Addr() != local {
			return nil
		}
		return destroySocket(conn, family, timeWait, id, &dropped)
	})
	return dropped, err
}

// sessionVisitor gets a session and its struct inet_diag_sockid.
type sessionVisitor func(conn *netlink.Conn, s Session, family byte, id []byte) error

// forEachMatching calls f with each session that matches ports, until f fails.
func (k *Kernel) forEachMatching(ctx context.Context, ports []PortFilter, f sessionVisitor) error {
	return k.forEachInState(ctx, establishedStates, ports, f)
}

func (k *Kernel) forEachInState(ctx context.Context, states uint32, ports []PortFilter, f sessionVisitor) (err error) {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, &netlink.Config{NetNS: k.netns})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	var id [diagIDLen]byte
	// The kernel can filter by one pair of ports. For several, one dump of all sockets is cheaper: each dump scans the whole table.
	if len(ports) == 1 {
		binary.BigEndian.PutUint16(id[:], ports[0].Local)
		binary.BigEndian.PutUint16(id[2:], ports[0].Remote)
	}
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		if err := ctx.Err(); err != nil {
			return err
		}
		list := diagRequest(sockDiagByFamily, netlink.Request|netlink.Dump, family, states, id[:])
		list.Data[2] = 1 << (diagInfo - 1) // idiag_ext: ask for each socket's struct tcp_info
		found, err := conn.Execute(list)
		if err != nil {
			return fmt.Errorf("list sockets: %w", err)
		}
		for _, m := range found {
			s, err := decodeSession(m.Data)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(ports, s.matches) {
				continue
			}
			if err := f(conn, s, family, m.Data[diagMsgID:diagMsgID+diagIDLen]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s Session) matches(e PortFilter) bool {
	return (e.Local == 0 || e.Local == s.Local.Port()) && (e.Remote == 0 || e.Remote == s.Remote.Port())
}

// decodeSession reads a struct inet_diag_msg and the attributes after it.
func decodeSession(data []byte) (s Session, err error) {
	if len(data) < diagMsgLen {
		return s, errors.New("decode socket: message too short")
	}
	length := 16
	if data[0] == unix.AF_INET {
		length = 4
	}
	endpoint := func(port, addr int) netip.AddrPort {
		a, _ := netip.AddrFromSlice(data[diagMsgID+addr : diagMsgID+addr+length])
		return netip.AddrPortFrom(a.Unmap(), binary.BigEndian.Uint16(data[diagMsgID+port:]))
	}
	s.Local, s.Remote = endpoint(0, 4), endpoint(2, 20) // offsets in struct inet_diag_sockid
	s.UID = binary.NativeEndian.Uint32(data[diagUID:])
	// The retry count has another meaning under any other timer, when no data is in flight.
	if timer := data[diagTimer]; timer == timerRetransmit || timer == timerProbe {
		s.Retries, s.Probing = int(data[diagRetrans]), timer == timerProbe
		s.NextRetry = time.Duration(binary.NativeEndian.Uint32(data[diagExpires:])) * time.Millisecond
	}
	ad, err := netlink.NewAttributeDecoder(data[diagMsgLen:])
	if err != nil {
		return s, fmt.Errorf("decode socket: %w", err)
	}
	for ad.Next() {
		if info := ad.Bytes(); ad.Type() == diagInfo && len(info) >= infoLastAckRecv+4 {
			s.SinceLastAck = time.Duration(binary.NativeEndian.Uint32(info[infoLastAckRecv:])) * time.Millisecond
			s.RTO = time.Duration(binary.NativeEndian.Uint32(info[infoRTO:])) * time.Microsecond
			s.Unanswered = len(info) >= infoDataSegsOut+4 && binary.NativeEndian.Uint32(info[infoDataSegsOut:]) == 0
		}
	}
	if err := ad.Err(); err != nil {
		return s, fmt.Errorf("decode socket: %w", err)
	}
	return s, nil
}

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
	UID           uint32 // whose process it is
	// Tries counts what was sent to the peer since its last sign of life, data and
	// questions whether it takes data again.
	Tries int
	// Asks says that the peer takes no data for now and is only asked.
	Asks  bool
	Pause time.Duration // between two tries now; it doubles with each
	Next  time.Duration // until the next try
	Heard time.Duration // since the peer's last sign of life
}

// Gone says that the peer has not answered for that long, though it was asked again
// and again: its host is off, or cut off. One that lives and does not read answers
// each question, however long its window stays shut. TCP_USER_TIMEOUT ends both.
func (s Session) Gone(limit time.Duration) bool {
	if s.Heard < limit {
		return false
	}
	if s.Asks {
		return s.Tries >= 3 // minutes may lie between two by now
	}
	// Silence before there was something to send does not count: the session was idle.
	// An answer that confirms nothing new leaves the tries as they are: the last two must
	// have had none at all.
	return s.Tries >= 5 && s.trying() >= limit && s.Heard >= s.Pause*3/2
}

// trying is for how long data has been sent again and again: the pauses so far, each
// half of the next, and what has gone by of the present one.
func (s Session) trying() time.Duration { return 2*s.Pause - s.Pause>>s.Tries - s.Next }

// Ends are the ports of sessions; 0 is any.
type Ends struct{ Local, Remote uint16 }

const (
	// establishedStates are those of sessions that were there once: SYN_SENT is none.
	establishedStates = sessionStates &^ (1 << 2)

	diagInfo = 2 // INET_DIAG_INFO: a struct tcp_info with each socket

	// Of struct inet_diag_msg, and of tcp_info.
	diagTimer, diagRetrans, diagExpires, diagUID, diagMsgLen = 2, 3, 52, 64, 72
	infoRTO, infoLastAckRecv                                 = 8, 56

	timerRetransmit, timerProbe = 1, 4
)

// EndWhere ends the sessions between the ports that which names, whatever process
// has them, and returns how many there were. Both sides of them learn of it.
func (k *Kernel) EndWhere(ctx context.Context, ports []Ends, which func(Session) bool) (ended int, err error) {
	err = k.sessions(ctx, ports, func(conn *netlink.Conn, s Session, family byte, id []byte) error {
		if !which(s) {
			return nil
		}
		return destroy(conn, family, establishedStates, id, &ended)
	})
	if err != nil {
		return ended, fmt.Errorf("end sessions: %w", nftwatch.Explain(err))
	}
	return ended, nil
}

// Count returns how many sessions there are between the ports, whatever process has them.
func (k *Kernel) Count(ctx context.Context, ports Ends) (n int, err error) {
	err = k.sessions(ctx, []Ends{ports}, func(*netlink.Conn, Session, byte, []byte) error {
		n++
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("count sessions: %w", nftwatch.Explain(err))
	}
	return n, nil
}

// sessions hands over the sessions between the ports, each with its struct
// inet_diag_sockid, until f fails.
func (k *Kernel) sessions(ctx context.Context, ports []Ends, f func(conn *netlink.Conn, s Session, family byte, id []byte) error) (err error) {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, &netlink.Config{NetNS: k.netns})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	var id [diagID]byte
	if len(ports) == 1 {
		binary.BigEndian.PutUint16(id[:], ports[0].Local)
		binary.BigEndian.PutUint16(id[2:], ports[0].Remote)
	} // else all are listed at once: each list costs the kernel a walk through its table
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		if err := ctx.Err(); err != nil {
			return err
		}
		list := diagRequest(sockDiagByFamily, netlink.Request|netlink.Dump, family, establishedStates, id[:])
		list.Data[2] = 1 << (diagInfo - 1)
		found, err := conn.Execute(list)
		if err != nil {
			return fmt.Errorf("list sockets: %w", err)
		}
		for _, m := range found {
			s, err := decodeSession(m.Data)
			if err != nil {
				return err
			}
			if !slices.ContainsFunc(ports, s.between) {
				continue
			}
			if err := f(conn, s, family, m.Data[diagMsgID:diagMsgID+diagID]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s Session) between(e Ends) bool {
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
	end := func(port, addr int) netip.AddrPort {
		a, _ := netip.AddrFromSlice(data[diagMsgID+addr : diagMsgID+addr+length])
		return netip.AddrPortFrom(a.Unmap(), binary.BigEndian.Uint16(data[diagMsgID+port:]))
	}
	s.Local, s.Remote = end(0, 4), end(2, 20)
	s.UID = binary.NativeEndian.Uint32(data[diagUID:])
	// The field counts other things for a session on which nothing is under way.
	if timer := data[diagTimer]; timer == timerRetransmit || timer == timerProbe {
		s.Tries, s.Asks = int(data[diagRetrans]), timer == timerProbe
		s.Next = time.Duration(binary.NativeEndian.Uint32(data[diagExpires:])) * time.Millisecond
	}
	ad, err := netlink.NewAttributeDecoder(data[diagMsgLen:])
	if err != nil {
		return s, fmt.Errorf("decode socket: %w", err)
	}
	for ad.Next() {
		if info := ad.Bytes(); ad.Type() == diagInfo && len(info) >= infoLastAckRecv+4 {
			s.Heard = time.Duration(binary.NativeEndian.Uint32(info[infoLastAckRecv:])) * time.Millisecond
			s.Pause = time.Duration(binary.NativeEndian.Uint32(info[infoRTO:])) * time.Microsecond
		}
	}
	if err := ad.Err(); err != nil {
		return s, fmt.Errorf("decode socket: %w", err)
	}
	return s, nil
}

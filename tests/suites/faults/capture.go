package faults

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Packet is an outgoing TCP segment that carries a payload or accepts a connection.
type Packet struct {
	At       time.Duration // when the kernel sent it, since the start of the history
	Link     string        // eth0 or lo
	From, To netip.AddrPort
	Bytes    int  // payload size
	SYN      bool // the segment opens a session
}

// session is one TCP connection, as seen from the server.
type session struct{ from, to netip.AddrPort }

func (p Packet) session() session { return session{p.From, p.To} }

// Capture records a host's outgoing packets.
type Capture struct {
	fd            int
	links         map[int]string
	toHistoryTime func(time.Time) time.Duration
	stop          chan struct{}
	done          chan struct{}
	stopOnce      sync.Once

	mu      sync.Mutex
	packets []Packet
	err     error
}

const (
	capturePollInterval = 200 * time.Millisecond
	// captureBufferSize fits an entire database, which a replica may copy while a busy machine starves the reader. The kernel
	// accounts for a packet's full size although it keeps only the headers.
	captureBufferSize = 1<<30 - 1
	ethernetHeaderLen = 14
)

// StartCapture captures IPv4 TCP segments with the given source port on every link of the network namespace that inNetwork
// enters. The kernel timestamps a packet after the output rules have accepted it.
func StartCapture(inNetwork func(func() error) error, port uint16, toHistoryTime func(time.Time) time.Duration) (*Capture, error) {
	c := &Capture{toHistoryTime: toHistoryTime, links: map[int]string{}, stop: make(chan struct{}), done: make(chan struct{})}
	if err := inNetwork(func() error { return c.open(port) }); err != nil {
		return nil, fmt.Errorf("capture packets: %w", err)
	}
	go c.run()
	return c, nil
}

func (c *Capture) open(port uint16) (err error) {
	links, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("list links: %w", err)
	}
	for _, l := range links {
		c.links[l.Index] = l.Name
	}
	// With protocol 0, no packet arrives before the filter is attached.
	c.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open packet socket: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, unix.Close(c.fd))
		}
	}()
	filter, err := sourcePortFilter(port)
	if err != nil {
		return err
	}
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	timeout := unix.NsecToTimeval(capturePollInterval.Nanoseconds())
	err = errors.Join(
		unix.SetsockoptSockFprog(c.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &prog),
		unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1),
		unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, captureBufferSize),
		unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout),
	)
	if err != nil {
		return fmt.Errorf("set up packet socket: %w", err)
	}
	allProtocols := uint16(unix.ETH_P_ALL<<8&0xff00 | unix.ETH_P_ALL>>8)
	if err := unix.Bind(c.fd, &unix.SockaddrLinklayer{Protocol: allProtocols}); err != nil {
		return fmt.Errorf("bind packet socket: %w", err)
	}
	return nil
}

// sourcePortFilter returns a BPF program that accepts IPv4 TCP packets from port, except non-initial fragments.
func sourcePortFilter(port uint16) ([]unix.SockFilter, error) {
	raw, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: 12, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IP, SkipFalse: 8},
		bpf.LoadAbsolute{Off: ethernetHeaderLen + 9, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.IPPROTO_TCP, SkipFalse: 6},
		bpf.LoadAbsolute{Off: ethernetHeaderLen + 6, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x1fff, SkipTrue: 4},
		bpf.LoadMemShift{Off: ethernetHeaderLen},
		bpf.LoadIndirect{Off: ethernetHeaderLen, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(port), SkipFalse: 1},
		bpf.RetConstant{Val: 160}, // enough for the longest headers
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return nil, fmt.Errorf("assemble packet filter: %w", err)
	}
	var out []unix.SockFilter
	for _, r := range raw {
		out = append(out, unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K})
	}
	return out, nil
}

func (c *Capture) run() {
	defer close(c.done)
	frame, control := make([]byte, 256), make([]byte, 256)
	record := func(frameLen, controlLen, _ int, from unix.Sockaddr, err error) error {
		if err == nil {
			c.recordFrame(frame[:frameLen], control[:controlLen], from)
		}
		return err
	}
	for {
		switch err := record(unix.Recvmsg(c.fd, frame, control, 0)); {
		case err == nil:
			continue
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.ENETDOWN): // ENETDOWN is reported once when a link goes down
			select { // stop only after the socket is drained
			case <-c.stop:
				return
			default:
			}
		case errors.Is(err, unix.EINTR):
		default:
			c.recordError(fmt.Errorf("read packet socket: %w", err))
			return
		}
	}
}

func (c *Capture) recordError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = errors.Join(c.err, err)
}

func (c *Capture) recordFrame(frame, control []byte, from unix.Sockaddr) {
	link, ok := from.(*unix.SockaddrLinklayer)
	if !ok || link.Pkttype != unix.PACKET_OUTGOING {
		return // lo delivers each packet a second time, as incoming
	}
	p, ok := parsePacket(frame)
	if !ok || p.Bytes == 0 && !p.SYN {
		return
	}
	sent, err := parseTimestamp(control)
	if err != nil {
		c.recordError(err)
		return
	}
	// The timestamp comes from the wall clock, which may have been stepped, so use only the packet's age.
	now := time.Now()
	p.At = c.toHistoryTime(now) - time.Duration(now.UnixNano()-sent)
	p.Link = c.links[link.Ifindex]
	c.mu.Lock()
	c.packets = append(c.packets, p)
	c.mu.Unlock()
}

func parseTimestamp(control []byte) (int64, error) {
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil {
		return 0, fmt.Errorf("read packet's time: %w", err)
	}
	for _, m := range messages {
		if m.Header.Level == unix.SOL_SOCKET && m.Header.Type == unix.SCM_TIMESTAMPNS && len(m.Data) >= 16 {
			return int64(binary.NativeEndian.Uint64(m.Data))*1e9 + int64(binary.NativeEndian.Uint64(m.Data[8:])), nil
		}
	}
	return 0, errors.New("read packet's time: the kernel gave none")
}

// parsePacket reads the headers of a TCP segment over IPv4 over Ethernet.
func parsePacket(frame []byte) (p Packet, ok bool) {
	if len(frame) < ethernetHeaderLen+20 {
		return p, false
	}
	ip := frame[ethernetHeaderLen:]
	ihl, total := int(ip[0]&15)*4, int(binary.BigEndian.Uint16(ip[2:]))
	if len(ip) < ihl+20 {
		return p, false
	}
	tcp := ip[ihl:]
	addr := func(b []byte) netip.Addr { a, _ := netip.AddrFromSlice(b); return a }
	p.From = netip.AddrPortFrom(addr(ip[12:16]), binary.BigEndian.Uint16(tcp))
	p.To = netip.AddrPortFrom(addr(ip[16:20]), binary.BigEndian.Uint16(tcp[2:]))
	p.SYN = tcp[13]&0x02 != 0
	p.Bytes = total - ihl - int(tcp[12]>>4)*4
	return p, true
}

// Stop stops the capture and returns the packets sorted by time. It fails if any packet may have been missed. It is idempotent.
func (c *Capture) Stop() ([]Packet, error) {
	c.stopOnce.Do(func() {
		close(c.stop)
		<-c.done
		stats, err := unix.GetsockoptTpacketStats(c.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
		c.err = errors.Join(err, unix.Close(c.fd), c.err)
		if c.err == nil && stats.Drops > 0 {
			c.err = fmt.Errorf("%d packets were missed", stats.Drops)
		}
		slices.SortFunc(c.packets, func(a, b Packet) int { return int(a.At - b.At) })
	})
	if c.err != nil {
		return nil, fmt.Errorf("capture packets: %w", c.err)
	}
	return c.packets, nil
}

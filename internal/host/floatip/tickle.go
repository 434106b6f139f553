package floatip

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Connection is a client's TCP connection to a port of the floating address.
type Connection struct {
	Client netip.AddrPort `json:"client"`
	Port   uint16         `json:"port"`
}

// Compare orders connections by client and port.
func (c Connection) Compare(other Connection) int {
	return cmp.Or(c.Client.Compare(other.Client), cmp.Compare(c.Port, other.Port))
}

// tickleNumbers are the sequence and acknowledgment numbers of the segments. Linux's connection tracking, in a client's firewall or in
// the NAT of its container, rejects numbers that are ahead of the connection's, but passes old ones. One of these pairs is old in both.
var tickleNumbers = [][2]uint32{{0, 0}, {0, 1 << 31}, {1 << 31, 0}, {1 << 31, 1 << 31}}

// Tickle sends each client empty ACK segments from the floating address, which this host must have, through a socket of
// [SendRawSocket]. The client answers with its current numbers, and this host's kernel resets the connection if it does not know it.
// A connection that is alive on this host is unaffected. Tickle tries all connections, and returns the first error.
func Tickle(ctx context.Context, socket int, floating netip.Addr, connections []Connection) (first error) {
	for _, numbers := range tickleNumbers {
		for _, c := range connections {
			if ctx.Err() != nil {
				return first
			}
			packet := ticklePacket(netip.AddrPortFrom(floating, c.Port), c.Client, numbers[0], numbers[1])
			if err := sendPacket(socket, packet, floating, c.Client.Addr()); err != nil && first == nil {
				first = fmt.Errorf("send a TCP segment to %s: %w", c.Client, err)
			}
		}
	}
	return first
}

// sendPacket names the source to the kernel too, because routing rules may depend on it.
func sendPacket(socket int, packet []byte, from, to netip.Addr) error {
	switch {
	case from.Is4() && to.Is4():
		source := unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: from.As4()})
		return unix.Sendmsg(socket, packet, source, &unix.SockaddrInet4{Addr: to.As4()}, 0)
	case from.Is6() && to.Is6():
		source := unix.PktInfo6(&unix.Inet6Pktinfo{Addr: from.As16()})
		return unix.Sendmsg(socket, packet, source, &unix.SockaddrInet6{Addr: to.As16()}, 0)
	}
	return unix.EAFNOSUPPORT
}

// ticklePacket returns an IP packet with an empty TCP segment that has only the ACK flag.
func ticklePacket(from, to netip.AddrPort, sequence, acknowledgment uint32) []byte {
	const length, flagACK, window, hopLimit = 20, 0x10, 1024, 64
	segment := make([]byte, length)
	binary.BigEndian.PutUint16(segment[0:], from.Port())
	binary.BigEndian.PutUint16(segment[2:], to.Port())
	binary.BigEndian.PutUint32(segment[4:], sequence)
	binary.BigEndian.PutUint32(segment[8:], acknowledgment)
	segment[12] = length / 4 << 4
	segment[13] = flagACK
	binary.BigEndian.PutUint16(segment[14:], window)
	addrs := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice())
	binary.BigEndian.PutUint16(segment[16:], checksum(unix.IPPROTO_TCP, addrs, segment))
	if from.Addr().Is6() {
		return slices.Concat([]byte{6 << 4, 0, 0, 0, 0, length, unix.IPPROTO_TCP, hopLimit}, addrs, segment)
	}
	// The kernel fills in the ID and the header's checksum.
	return slices.Concat([]byte{4<<4 | 5, 0, 0, 20 + length, 0, 0, 0, 0, hopLimit, unix.IPPROTO_TCP, 0, 0}, addrs, segment)
}

// checksum returns the Internet checksum of a payload of even length and its pseudo-header. addrs is the source and the destination.
func checksum(protocol int, addrs, payload []byte) uint16 {
	sum := len(payload) + protocol
	for word := range slices.Chunk(slices.Concat(addrs, payload), 2) {
		sum += int(binary.BigEndian.Uint16(word))
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}

package floatip

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Announce points the neighbors' caches at this host, through a socket from [OpenSocket].
func (b Binding) Announce(socket int) error {
	mac := b.MAC()
	if mac == nil {
		return fmt.Errorf("the interface of %s is not Ethernet: move the address with a hook, see pgha help floating-ip", b.Addr)
	}
	build, etherType, to := gratuitousARP, uint16(unix.ETH_P_ARP), [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	if b.Addr.Is6() {
		build, etherType, to = neighborAdvertisement, unix.ETH_P_IPV6, [8]byte{0x33, 0x33, 0, 0, 0, 1}
	}
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, etherType))
	err := unix.Sendto(socket, build(b.Addr, mac), 0, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: b.Link, Halen: 6, Addr: to})
	if err != nil {
		return fmt.Errorf("announce %s: %w", b.Addr, err)
	}
	return nil
}

// gratuitousARP returns an ARP announcement (RFC 5227, section 2.3).
func gratuitousARP(a netip.Addr, mac net.HardwareAddr) []byte {
	header := []byte{0, 1, 8, 0, 6, 4, 0, 1} // Ethernet, IPv4, their address lengths, request
	return slices.Concat(header, mac, a.AsSlice(), make([]byte, 6), a.AsSlice())
}

// neighborAdvertisement returns an IPv6 packet with an unsolicited advertisement (RFC 4861, section 7.2.6).
func neighborAdvertisement(a netip.Addr, mac net.HardwareAddr) []byte {
	const advertisement, override, targetMACOption, length, hopLimit = 136, 0x20, 2, 32, 255
	addrs := slices.Concat(a.AsSlice(), netip.IPv6LinkLocalAllNodes().AsSlice())
	icmp := slices.Concat([]byte{advertisement, 0, 0, 0, override, 0, 0, 0}, a.AsSlice(), []byte{targetMACOption, 1}, mac)
	binary.BigEndian.PutUint16(icmp[2:], checksum(unix.IPPROTO_ICMPV6, addrs, icmp))
	return slices.Concat([]byte{6 << 4, 0, 0, 0, 0, length, unix.IPPROTO_ICMPV6, hopLimit}, addrs, icmp)
}

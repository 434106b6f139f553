package kernel

import (
	"context"
	"encoding/binary"
	"net/netip"

	"github.com/google/nftables/binaryutil"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// The kernel's interface to connection tracking, linux/netfilter/nfnetlink_conntrack.h.
const (
	ctGet                                       = unix.NFNL_SUBSYS_CTNETLINK<<8 | 1
	ctTupleOriginal, ctTupleReply               = 1, 2
	ctTupleIP, ctTupleProtocol                  = 1, 2
	ctProtocol, ctSourcePort, ctDestinationPort = 1, 2, 3
)

// DialedAddress returns the address and port to which the client of a session has connected, before any translation.
func (k *Kernel) DialedAddress(ctx context.Context, s Session) netip.AddrPort {
	family, source, destination := byte(unix.AF_INET), uint16(1), uint16(2)
	if s.Local.Addr().Is6() {
		family, source, destination = unix.AF_INET6, 3, 4
	}
	nested := func(kind uint16, parts ...netlink.Attribute) netlink.Attribute {
		data, _ := netlink.MarshalAttributes(parts) // fails only for long data
		return netlink.Attribute{Type: kind | netlink.Nested, Data: data}
	}
	request := nested(0, nested(ctTupleReply,
		nested(ctTupleIP, netlink.Attribute{Type: source, Data: s.Local.Addr().AsSlice()},
			netlink.Attribute{Type: destination, Data: s.Remote.Addr().AsSlice()}),
		nested(ctTupleProtocol, netlink.Attribute{Type: ctProtocol, Data: []byte{unix.IPPROTO_TCP}},
			netlink.Attribute{Type: ctSourcePort, Data: binaryutil.BigEndian.PutUint16(s.Local.Port())},
			netlink.Attribute{Type: ctDestinationPort, Data: binaryutil.BigEndian.PutUint16(s.Remote.Port())})))
	var answers []netlink.Message
	_ = k.transaction(ctx, func(l *nftConn) error {
		// The kernel marks its answer as the first of several, so only an acknowledgement ends the call.
		answers, _ = l.raw.Execute(netlink.Message{Header: netlink.Header{Type: ctGet, Flags: netlink.Request | netlink.Acknowledge},
			Data: append([]byte{family, unix.NFNETLINK_V0, 0, 0}, request.Data...)}) // fails for an untracked session
		return nil
	})
	for _, m := range answers {
		original := attribute(m.Data[nfgenHeaderLen:], ctTupleOriginal)
		address, ok := netip.AddrFromSlice(attribute(attribute(original, ctTupleIP), destination))
		if port := attribute(attribute(original, ctTupleProtocol), ctDestinationPort); ok && len(port) == 2 {
			return netip.AddrPortFrom(address, binary.BigEndian.Uint16(port))
		}
	}
	return s.Local
}

// attribute returns the data of a netlink attribute, or nil.
func attribute(attributes []byte, kind uint16) []byte {
	for ad, err := newDecoder(attributes); err == nil && ad.Next(); {
		if ad.Type() == kind {
			return ad.Bytes()
		}
	}
	return nil
}

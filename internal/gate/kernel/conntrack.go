package kernel

import (
	"cmp"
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
	ctSourceIPv4, ctDestinationIPv4             = 1, 2
	ctSourceIPv6, ctDestinationIPv6             = 3, 4
)

// Untranslated returns a session with the addresses that it had before the bypass translated it, which are those that its client
// sees. Even the client's port may differ from the socket's: a client can use one port for two destinations, and the kernel
// changes it if both are translated to the same one.
func (k *Kernel) Untranslated(ctx context.Context, s Session) Session {
	family, source, destination := byte(unix.AF_INET), uint16(ctSourceIPv4), uint16(ctDestinationIPv4)
	if s.Local.Addr().Is6() {
		family, source, destination = unix.AF_INET6, ctSourceIPv6, ctDestinationIPv6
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
		s.Local = cmp.Or(endpoint(original, destination, ctDestinationPort), s.Local)
		s.Remote = cmp.Or(endpoint(original, source, ctSourcePort), s.Remote)
	}
	return s
}

// endpoint returns one end of a tuple, or the zero value.
func endpoint(tuple []byte, addressKind, portKind uint16) netip.AddrPort {
	address, ok := netip.AddrFromSlice(attribute(attribute(tuple, ctTupleIP), addressKind))
	if port := attribute(attribute(tuple, ctTupleProtocol), portKind); ok && len(port) == 2 {
		return netip.AddrPortFrom(address, binary.BigEndian.Uint16(port))
	}
	return netip.AddrPort{}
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

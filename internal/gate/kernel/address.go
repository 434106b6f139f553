package kernel

import (
	"net"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// addressField locates an address in an IP header.
type addressField struct {
	family         byte
	offset, length uint32
}

// sourceField returns the source address of packets in the family of a.
func sourceField(a netip.Addr) addressField {
	if a.Is4() {
		return addressField{unix.NFPROTO_IPV4, 12, 4}
	}
	return addressField{unix.NFPROTO_IPV6, 8, 16}
}

func destinationField(a netip.Addr) addressField {
	f := sourceField(a)
	f.offset += f.length
	return f
}

func isDestination(a netip.Addr) []expr.Any {
	return destinationField(a).in(netip.PrefixFrom(a, a.BitLen()))
}

func (f addressField) keyType() nftables.SetDatatype {
	if f.family == unix.NFPROTO_IPV4 {
		return nftables.TypeIPAddr
	}
	return nftables.TypeIP6Addr
}

func (f addressField) load() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, equals(f.family), f.read()}
}

// read is load for a rule that has already matched the family.
func (f addressField) read() expr.Any {
	return &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.offset, Len: f.length}
}

func (f addressField) in(network netip.Prefix) []expr.Any {
	mask := net.CIDRMask(network.Bits(), network.Addr().BitLen())
	return append(f.load(), &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: f.length, Mask: mask, Xor: make([]byte, f.length)},
		equals(network.Masked().Addr().AsSlice()...))
}

// write replaces the address with register 1 and corrects the checksums.
func (f addressField) write() expr.Any {
	e := &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.offset,
		Len: f.length, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR}
	if f.family == unix.NFPROTO_IPV4 {
		e.CsumType, e.CsumOffset = expr.CsumTypeInet, 10
	}
	return e
}

func equals(data ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data} }

func differs(data ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: data} }

func isSYN() []expr.Any {
	return []expr.Any{&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offsetFlags, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{tcpSYN | tcpACK}, Xor: []byte{0}}, equals(tcpSYN)}
}

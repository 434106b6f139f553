package firewall

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// clause is a part of a rule: the text and the expressions always go together,
// so that the text cannot promise what the kernel was not told.
type clause struct {
	text  string
	exprs []expr.Any
}

func rule(clauses ...clause) Rule {
	var r Rule
	var texts []string
	for _, c := range clauses {
		texts = append(texts, c.text)
		r.exprs = append(r.exprs, c.exprs...)
	}
	r.Text = strings.Join(texts, " ")
	return r
}

func loopback() clause {
	name := make([]byte, unix.IFNAMSIZ)
	copy(name, "lo")
	return clause{`iifname "lo"`, []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: name},
	}}
}

// meta loads something that the kernel knows of a packet and compares it.
func meta(key expr.MetaKey, value byte) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: key, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{value}},
	}
}

// transport loads a field behind the IP header, of packets of one protocol
// alone.
func transport(proto byte, offset, length uint32) []expr.Any {
	return append(meta(expr.MetaKeyL4PROTO, proto),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: length})
}

func equal(data ...byte) expr.Any {
	return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data}
}

// portLookup matches TCP packets to a port of the set.
func portLookup(set string) clause {
	return clause{"tcp dport @" + set,
		append(transport(unix.IPPROTO_TCP, 2, 2), &expr.Lookup{SourceRegister: 1, SetName: set})}
}

func port(p uint16) clause { return portRange(ProtoTCP, PortRange{p, p}) }

func portRange(proto string, r PortRange) clause {
	number := byte(unix.IPPROTO_TCP)
	if proto == ProtoUDP {
		number = unix.IPPROTO_UDP
	}
	first, last := binaryutil.BigEndian.PutUint16(r.First), binaryutil.BigEndian.PutUint16(r.Last)
	c := clause{fmt.Sprintf("%s dport %s", proto, r), transport(number, 2, 2)}
	if r.First == r.Last {
		c.exprs = append(c.exprs, equal(first...))
	} else {
		c.exprs = append(c.exprs, &expr.Range{Op: expr.CmpOpEq, Register: 1, FromData: first, ToData: last})
	}
	return c
}

// family is where a family's packets have the sender's address. A table of the
// family inet sees packets of both, so the family is compared first.
type family struct {
	text           string
	number         byte
	offset, length uint32
}

func familyOf(v6 bool) family {
	if v6 {
		return family{"ip6 saddr ", unix.NFPROTO_IPV6, 8, 16}
	}
	return family{"ip saddr ", unix.NFPROTO_IPV4, 12, 4}
}

func (f family) load() []expr.Any {
	return append(meta(expr.MetaKeyNFPROTO, f.number),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.offset, Len: f.length})
}

// source matches senders in the set.
func source(set string, v6 bool) clause {
	f := familyOf(v6)
	return clause{f.text + "@" + set, append(f.load(), &expr.Lookup{SourceRegister: 1, SetName: set})}
}

// from matches senders in the network.
func from(p netip.Prefix) clause {
	f := familyOf(p.Addr().Is6())
	c := clause{f.text + p.String(), f.load()}
	if p.IsSingleIP() {
		c.text = f.text + p.Addr().String()
	} else {
		c.exprs = append(c.exprs, mask(f.length, p.Bits()))
	}
	c.exprs = append(c.exprs, equal(p.Masked().Addr().AsSlice()...))
	return c
}

// mask keeps the first bits of what register 1 holds.
func mask(length uint32, bits int) expr.Any {
	m := make([]byte, length)
	for i := range bits {
		m[i/8] |= 1 << (7 - i%8)
	}
	return &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: length, Mask: m, Xor: make([]byte, length)}
}

const (
	flagsText = "tcp flags & (fin | syn | rst | ack)"
	flagsMask = 0x17
	flagSYN   = 0x02
)

// synOnly matches the first packet of a connection without asking connection
// tracking.
func synOnly() clause { return tcpFlags(" == syn", expr.CmpOpEq) }

// notSYN matches all others.
func notSYN() clause { return tcpFlags(" != syn", expr.CmpOpNeq) }

func tcpFlags(text string, op expr.CmpOp) clause {
	return clause{flagsText + text, append(transport(unix.IPPROTO_TCP, 13, 1),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{flagsMask}, Xor: []byte{0}},
		&expr.Cmp{Op: op, Register: 1, Data: []byte{flagSYN}},
	)}
}

// protocol matches packets of a protocol in the set.
func protocol(set string) clause {
	return clause{"meta l4proto @" + set, []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Lookup{SourceRegister: 1, SetName: set},
	}}
}

// state matches what connection tracking says of the packet.
func state(text string, bits uint32) clause {
	return clause{"ct state " + text, []expr.Any{
		&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(bits), Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
	}}
}

// icmp matches messages of a type in the set.
func icmp(set string, v6 bool) clause {
	text, number := "icmp type @", byte(unix.IPPROTO_ICMP)
	if v6 {
		text, number = "icmpv6 type @", unix.IPPROTO_ICMPV6
	}
	return clause{text + set, append(transport(number, 0, 1), &expr.Lookup{SourceRegister: 1, SetName: set})}
}

// ping matches echo requests.
func ping(v6 bool) clause {
	if v6 {
		return clause{"icmpv6 type echo-request", append(transport(unix.IPPROTO_ICMPV6, 0, 1), equal(128))}
	}
	return clause{"icmp type echo-request", append(transport(unix.IPPROTO_ICMP, 0, 1), equal(8))}
}

// udpPorts matches UDP packets from one port to another.
func udpPorts(sport, dport uint16) clause {
	c := clause{fmt.Sprintf("udp sport %d udp dport %d", sport, dport), transport(unix.IPPROTO_UDP, 0, 2)}
	c.exprs = append(c.exprs, equal(binaryutil.BigEndian.PutUint16(sport)...),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		equal(binaryutil.BigEndian.PutUint16(dport)...))
	return c
}

func limit(rate uint64, burst uint32) clause {
	return clause{limitText("", rate, burst), []expr.Any{newLimit(rate, burst, false)}}
}

func overLimit(rate uint64, burst uint32) clause {
	return clause{limitText("over ", rate, burst), []expr.Any{newLimit(rate, burst, true)}}
}

func limitText(over string, rate uint64, burst uint32) string {
	return fmt.Sprintf("limit rate %s%d/second burst %d packets", over, rate, burst)
}

func newLimit(rate uint64, burst uint32, over bool) *expr.Limit {
	return &expr.Limit{Type: expr.LimitTypePkts, Rate: rate, Over: over, Unit: expr.LimitTimeSecond, Burst: burst}
}

// overSourceLimit matches packets of a sender, one of its first bits, beyond the
// rate. The kernel keeps the senders in the set, and forgets each when it has
// been quiet for as long as the set's timeout. While the set is full, no further
// sender is matched.
func overSourceLimit(set string, v6 bool, bits int, rate uint64, burst uint32) clause {
	f := familyOf(v6)
	key, exprs := strings.TrimSpace(f.text), f.load()
	if bits < int(f.length)*8 {
		m := mask(f.length, bits)
		exprs = append(exprs, m)
		a, _ := netip.AddrFromSlice(m.(*expr.Bitwise).Mask)
		key += " & " + a.String()
	}
	return clause{fmt.Sprintf("update @%s { %s %s }", set, key, limitText("over ", rate, burst)), append(exprs, &expr.Dynset{
		SrcRegKey: 1, SetName: set, Operation: unix.NFT_DYNSET_OP_UPDATE,
		Exprs: []expr.Any{newLimit(rate, burst, true)},
	})}
}

func count(counter string) clause {
	return clause{fmt.Sprintf("counter name %q", counter), []expr.Any{
		&expr.Objref{Type: unix.NFT_OBJECT_COUNTER, Name: counter},
	}}
}

// logs writes the packet to the kernel's log.
func logs(prefix string) clause {
	return clause{fmt.Sprintf("log prefix %q level info", prefix), []expr.Any{&expr.Log{
		Key: 1<<unix.NFTA_LOG_PREFIX | 1<<unix.NFTA_LOG_LEVEL, Level: expr.LogLevelInfo, Data: []byte(prefix),
	}}}
}

func accept() clause { return clause{"accept", []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}} }

func drop() clause { return clause{"drop", []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}}} }

// goTo leaves for another chain and does not come back.
func goTo(chain string) clause {
	return clause{"goto " + chain, []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}}}
}

// duration gives d in the notation of nft, which knows no fractions.
func duration(d time.Duration) string {
	if d%time.Second != 0 {
		return fmt.Sprintf("%dms", d.Milliseconds())
	}
	return fmt.Sprintf("%ds", int64(d/time.Second))
}

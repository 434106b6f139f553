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

// clause is part of a rule. Its nft text and kernel expressions are built together so that they cannot diverge.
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

// matchMeta compares a packet metadata field with value.
func matchMeta(key expr.MetaKey, value byte) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: key, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{value}},
	}
}

// loadTransport matches a protocol and loads a field of its header.
func loadTransport(proto byte, offset, length uint32) []expr.Any {
	return append(matchMeta(expr.MetaKeyL4PROTO, proto),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: length})
}

func equal(data ...byte) expr.Any {
	return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data}
}

// portLookup matches TCP packets to a port of the set.
func portLookup(set string) clause {
	return clause{"tcp dport @" + set,
		append(loadTransport(unix.IPPROTO_TCP, 2, 2), &expr.Lookup{SourceRegister: 1, SetName: set})}
}

func port(p uint16) clause { return portRange(ProtoTCP, PortRange{p, p}) }

func portRange(proto string, r PortRange) clause {
	number := byte(unix.IPPROTO_TCP)
	if proto == ProtoUDP {
		number = unix.IPPROTO_UDP
	}
	first, last := binaryutil.BigEndian.PutUint16(r.First), binaryutil.BigEndian.PutUint16(r.Last)
	c := clause{fmt.Sprintf("%s dport %s", proto, r), loadTransport(number, 2, 2)}
	if r.First == r.Last {
		c.exprs = append(c.exprs, equal(first...))
	} else {
		c.exprs = append(c.exprs, &expr.Range{Op: expr.CmpOpEq, Register: 1, FromData: first, ToData: last})
	}
	return c
}

// family locates the source address in an IP header. An inet table sees both IPv4 and IPv6, so the family is matched first.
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
	return append(matchMeta(expr.MetaKeyNFPROTO, f.number),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.offset, Len: f.length})
}

func sourceInSet(set string, v6 bool) clause {
	f := familyOf(v6)
	return clause{f.text + "@" + set, append(f.load(), &expr.Lookup{SourceRegister: 1, SetName: set})}
}

func sourceInPrefix(p netip.Prefix) clause {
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

// mask keeps the leading bits of register 1.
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

// synOnly matches the first packet of a connection without connection tracking.
func synOnly() clause { return tcpFlags(" == syn", expr.CmpOpEq) }

// notSYN matches all other TCP packets.
func notSYN() clause { return tcpFlags(" != syn", expr.CmpOpNeq) }

func tcpFlags(text string, op expr.CmpOp) clause {
	return clause{flagsText + text, append(loadTransport(unix.IPPROTO_TCP, 13, 1),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{flagsMask}, Xor: []byte{0}},
		&expr.Cmp{Op: op, Register: 1, Data: []byte{flagSYN}},
	)}
}

func protocolInSet(set string) clause {
	return clause{"meta l4proto @" + set, []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Lookup{SourceRegister: 1, SetName: set},
	}}
}

// ctState matches the connection tracking state.
func ctState(text string, bits uint32) clause {
	return clause{"ct state " + text, []expr.Any{
		&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(bits), Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
	}}
}

func icmpTypeInSet(set string, v6 bool) clause {
	text, number := "icmp type @", byte(unix.IPPROTO_ICMP)
	if v6 {
		text, number = "icmpv6 type @", unix.IPPROTO_ICMPV6
	}
	return clause{text + set, append(loadTransport(number, 0, 1), &expr.Lookup{SourceRegister: 1, SetName: set})}
}

// ping matches echo requests.
func ping(v6 bool) clause {
	if v6 {
		return clause{"icmpv6 type echo-request", append(loadTransport(unix.IPPROTO_ICMPV6, 0, 1), equal(128))}
	}
	return clause{"icmp type echo-request", append(loadTransport(unix.IPPROTO_ICMP, 0, 1), equal(8))}
}

// udpPorts matches UDP packets from one port to another.
func udpPorts(sport, dport uint16) clause {
	c := clause{fmt.Sprintf("udp sport %d udp dport %d", sport, dport), loadTransport(unix.IPPROTO_UDP, 0, 2)}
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

// overSourceLimit matches packets from a source prefix of the given length that exceed the rate. The kernel tracks sources in the
// set and expires each once it has been idle for the set's timeout. While the set is full, new sources do not match.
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

// logPacket writes the packet to the kernel log.
func logPacket(prefix string) clause {
	return clause{fmt.Sprintf("log prefix %q level info", prefix), []expr.Any{&expr.Log{
		Key: 1<<unix.NFTA_LOG_PREFIX | 1<<unix.NFTA_LOG_LEVEL, Level: expr.LogLevelInfo, Data: []byte(prefix),
	}}}
}

var admittedMarkBytes = binaryutil.NativeEndian.PutUint32(AdmittedMark)

func markAdmitted() clause {
	return clause{fmt.Sprintf("meta mark set %#x", AdmittedMark), []expr.Any{
		&expr.Immediate{Register: 1, Data: admittedMarkBytes},
		&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1},
	}}
}

func accept() clause { return clause{"accept", []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}} }

func drop() clause { return clause{"drop", []expr.Any{&expr.Verdict{Kind: expr.VerdictDrop}}} }

// goTo continues in another chain without returning.
func goTo(chain string) clause {
	return clause{"goto " + chain, []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}}}
}

// formatDuration formats d for nft, which does not accept fractions.
func formatDuration(d time.Duration) string {
	if d%time.Second != 0 {
		return fmt.Sprintf("%dms", d.Milliseconds())
	}
	return fmt.Sprintf("%ds", int64(d/time.Second))
}

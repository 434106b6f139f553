package firewall

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// foreignRuleset holds the nf_tables chains of other programs.
type foreignRuleset struct {
	chains []foreignChain
}

// foreignTable holds the chains and sets that a table's rules refer to.
type foreignTable struct {
	family nftables.TableFamily
	name   string
	rules  map[string][]*nftables.Rule // by chain
	sets   map[string]foreignSet
}

// foreignChain is a chain of another program. Packets enter at base chains.
type foreignChain struct {
	table       *foreignTable
	name        string
	base        bool
	outgoing    bool // a base chain for the packets that this host sends
	defaultDrop bool
}

type foreignSet struct {
	elements  []nftables.SetElement
	interval  bool
	hasMember map[string]bool // address sets only; keyed by member address
}

func (t *foreignTable) String() string {
	return fmt.Sprintf("%s %s", familyName(t.family), t.name)
}

func familyName(f nftables.TableFamily) string {
	switch f {
	case nftables.TableFamilyIPv4:
		return "ip"
	case nftables.TableFamilyIPv6:
		return "ip6"
	}
	return "inet"
}

// readForeign reads the parts of other programs' IP tables that affect the members.
func readForeign(conn *nftables.Conn, members []netip.Addr) (foreignRuleset, error) {
	var f foreignRuleset
	chains, err := conn.ListChains()
	if err != nil {
		return f, fmt.Errorf("list chains: %w", err)
	}
	tables := map[string]*foreignTable{}
	for _, c := range chains {
		switch c.Table.Family {
		case nftables.TableFamilyIPv4, nftables.TableFamilyIPv6, nftables.TableFamilyINet:
		default:
			continue
		}
		if c.Table.Family == table.Family && (c.Table.Name == tableName || strings.HasPrefix(c.Table.Name, tableName+"_")) {
			continue
		}
		key := fmt.Sprint(c.Table.Family, c.Table.Name)
		t := tables[key]
		if t == nil {
			t = &foreignTable{family: c.Table.Family, name: c.Table.Name,
				rules: map[string][]*nftables.Rule{}, sets: map[string]foreignSet{}}
			if err := t.readSets(conn, c.Table, members); err != nil && !errors.Is(err, unix.ENOENT) {
				return f, err
			}
			tables[key] = t
		}
		rules, err := conn.GetRules(c.Table, c)
		if err != nil && !errors.Is(err, unix.ENOENT) { // the chain may have been deleted
			return f, fmt.Errorf("list rules of chain %s of table %s: %w", c.Name, t, err)
		}
		t.rules[c.Name] = rules
		filters := func(hook *nftables.ChainHook) bool {
			return c.Hooknum != nil && *c.Hooknum == *hook && (c.Type == nftables.ChainTypeFilter || c.Type == "")
		}
		f.chains = append(f.chains, foreignChain{
			table: t, name: c.Name,
			base:        filters(nftables.ChainHookInput) || filters(nftables.ChainHookPrerouting),
			outgoing:    filters(nftables.ChainHookOutput),
			defaultDrop: c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop,
		})
	}
	return f, nil
}

func (t *foreignTable) readSets(conn *nftables.Conn, nftTable *nftables.Table, members []netip.Addr) error {
	sets, err := conn.GetSets(nftTable)
	if err != nil {
		return fmt.Errorf("list sets of table %s: %w", t, err)
	}
	for _, s := range sets {
		if !s.IsMap && (s.KeyType.Name == nftables.TypeIPAddr.Name || s.KeyType.Name == nftables.TypeIP6Addr.Name) {
			// Look members up in the kernel: a blocklist may hold a million addresses.
			hasMember := map[string]bool{}
			for _, r := range hostRanges(members, s.KeyType.Name == nftables.TypeIP6Addr.Name) {
				key := r.first.AsSlice()
				_, err := conn.FindSetElements(s, []nftables.SetElement{{Key: key}})
				if err != nil && !errors.Is(err, unix.ENOENT) {
					return fmt.Errorf("look up %s in set %s of table %s: %w", r, s.Name, t, err)
				}
				hasMember[string(key)] = err == nil
			}
			t.sets[s.Name] = foreignSet{hasMember: hasMember}
			continue
		}
		if s.KeyType.Bytes > 2 && s.KeyType.Name != nftables.TypeCTState.Name && !s.IsMap {
			continue
		}
		elements, err := conn.GetSetElements(s)
		if err != nil {
			return fmt.Errorf("list elements of set %s of table %s: %w", s.Name, t, err)
		}
		t.sets[s.Name] = foreignSet{elements: elements, interval: s.Interval}
	}
	return nil
}

// localhost is the source of the local Patroni's connections to etcd.
var localhost = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// ephemeralPort stands for the source port of a TCP connection. It is in Linux's default range.
const ephemeralPort = 45000

// packet is the first packet of a TCP connection, or a heartbeat, from another host or from loopback.
type packet struct {
	port   uint16
	from   netip.Addr // zero means any source
	udp    bool
	marked bool // has AdmittedMark
	// outgoing reverses the direction: this host sends the packet to the address in from.
	outgoing bool
	reply    bool // the packet answers a connection to port
}

// tcpPorts returns the source port and the destination port.
func (p packet) tcpPorts() (source, destination uint16) {
	if p.reply {
		return p.port, ephemeralPort
	}
	return ephemeralPort, p.port
}

// state returns the packet's bit among the states of connection tracking.
func (p packet) state() uint32 {
	if p.reply {
		return expr.CtStateBitESTABLISHED
	}
	return expr.CtStateBitNEW
}

func (p packet) protocol() []byte {
	if p.udp {
		return []byte{unix.IPPROTO_UDP}
	}
	return []byte{unix.IPPROTO_TCP}
}

// outcome is the result of evaluating a chain for a packet.
type outcome int

const (
	outcomeUndecided outcome = iota // no rule has decided
	outcomeAccept                   // some source passes, or may pass
	outcomeDrop                     // no source passes
)

// maxJumps bounds how deep chains are followed; the kernel allows 16.
const maxJumps = 16

// blocks reports whether the chain is sure to drop the packet.
func (c foreignChain) blocks(p packet) bool {
	switch c.table.evalChain(c.name, p, maxJumps) {
	case outcomeAccept:
		return false
	case outcomeDrop:
		return true
	}
	return c.defaultDrop
}

func (t *foreignTable) evalChain(chain string, p packet, jumps int) outcome {
	if jumps == 0 {
		return outcomeAccept
	}
	mayReturn := false
	for _, rule := range t.rules[chain] {
		certain, verdicts := t.evalRule(rule.Exprs, p)
		for _, v := range verdicts {
			var f outcome
			switch v.Kind {
			case expr.VerdictAccept:
				f = outcomeAccept
			case expr.VerdictDrop:
				f = outcomeDrop
			case expr.VerdictJump, expr.VerdictGoto:
				f = t.evalChain(v.Chain, p, jumps-1)
				if f == outcomeUndecided && certain && v.Kind == expr.VerdictGoto {
					return outcomeUndecided
				}
			case expr.VerdictReturn:
				if certain {
					return outcomeUndecided
				}
				mayReturn = true
			case expr.VerdictContinue:
			default: // user space queue or unknown verdict
				f = outcomeAccept
			}
			switch {
			case f == outcomeAccept:
				return outcomeAccept
			case f == outcomeDrop && certain && mayReturn:
				return outcomeUndecided // some packets returned; later rules decide
			case f == outcomeDrop && certain:
				return outcomeDrop
			}
		}
	}
	return outcomeUndecided
}

// evalRule returns whether a rule is certain to match the packet, and its possible verdicts. A rule that cannot match has none.
func (t *foreignTable) evalRule(exprs []expr.Any, p packet) (certain bool, verdicts []expr.Verdict) {
	certain = true
	var metaKey expr.MetaKey // set if the last load was a meta key
	var value []byte         // last loaded value; nil if unknown
	for _, e := range exprs {
		matches, known := true, true
		switch e := e.(type) {
		case *expr.Counter, *expr.Objref, *expr.Log, *expr.Notrack, *expr.Immediate:
		case *expr.Meta:
			metaKey, value = e.Key, p.meta(e.Key)
		case *expr.Payload:
			metaKey, value = 0, t.payload(e, p)
		case *expr.Ct:
			metaKey, value = 0, nil
			switch e.Key {
			case expr.CtKeySTATE:
				value = binaryutil.NativeEndian.PutUint32(p.state())
			case expr.CtKeySTATUS:
				matches, known = false, !p.reply // the first packet has no status bits
			}
		case *expr.Bitwise:
			metaKey, value = 0, evalBitwise(value, e)
		case *expr.Cmp:
			matches, known = p.evalCmp(metaKey, value, e)
		case *expr.Range:
			matches, known = evalRange(value, e)
		case *expr.Lookup:
			if e.IsDestRegSet && e.DestRegister == unix.NFT_REG_VERDICT {
				v, exact := t.evalVerdictMap(value, e)
				certain = certain && exact
				verdicts = append(verdicts, v...)
				continue
			}
			matches, known = t.evalLookup(value, e)
		case *expr.Match:
			matches, known = evalXTMatch(e, p)
		case *expr.Verdict:
			verdicts = append(verdicts, *e)
		case *expr.Reject:
			verdicts = append(verdicts, expr.Verdict{Kind: expr.VerdictDrop})
		case *expr.Target:
			if e.Name == "REJECT" {
				verdicts = append(verdicts, expr.Verdict{Kind: expr.VerdictDrop})
			}
		case *expr.Queue:
			verdicts = append(verdicts, expr.Verdict{Kind: expr.VerdictAccept})
		default:
			known = false
		}
		switch {
		case known && !matches:
			return false, nil
		case !known:
			certain = false
		}
	}
	return certain, verdicts
}

// meta, payload and evalBitwise return the loaded value, or nil if it is unknown.

func (p packet) meta(key expr.MetaKey) []byte {
	switch {
	case key == expr.MetaKeyL4PROTO:
		return p.protocol()
	case key == expr.MetaKeyMARK && p.marked:
		return admittedMarkBytes
	case key == expr.MetaKeyNFPROTO && p.from.IsValid():
		return []byte{familyOf(p.from.Is6()).number}
	}
	return nil
}

func (t *foreignTable) payload(e *expr.Payload, p packet) []byte {
	f := familyOf(p.from.Is6())
	if p.outgoing {
		f.offset += f.length // the destination follows the source
	}
	switch source, destination := p.tcpPorts(); {
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset == 2 && e.Len == 2:
		return binary.BigEndian.AppendUint16(nil, destination)
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset == 0 && e.Len == 2 && !p.udp:
		return binary.BigEndian.AppendUint16(nil, source)
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset == 0 && e.Len == 4 && p.udp: // both ports, as in rules for DHCP
		return bytes.Repeat(binary.BigEndian.AppendUint16(nil, p.port), 2)
	case e.Base != expr.PayloadBaseNetworkHeader:
	case e.Len == 1 && t.family != nftables.TableFamilyIPv6 && e.Offset == 9,
		e.Len == 1 && t.family != nftables.TableFamilyIPv4 && e.Offset == 6:
		return p.protocol() // in an inet table, the rule has tested the family before
	case p.from.IsValid() && e.Offset == f.offset && e.Len <= f.length:
		return p.from.AsSlice()[:e.Len] // the first bytes are enough for some networks
	}
	return nil
}

func evalBitwise(value []byte, e *expr.Bitwise) []byte {
	if value == nil || len(e.Mask) != len(value) || len(e.Xor) != len(value) {
		return nil
	}
	out := make([]byte, len(value))
	for i := range value {
		out[i] = value[i]&e.Mask[i] ^ e.Xor[i]
	}
	return out
}

// evalCmp, evalRange and evalLookup report whether the packet matches and whether that result is known.

func (p packet) evalCmp(metaKey expr.MetaKey, value []byte, e *expr.Cmp) (matches, known bool) {
	var c int
	switch {
	case value != nil && len(value) == len(e.Data):
		c = bytes.Compare(value, e.Data)
	case namesLoopback(metaKey, e.Data):
		if p.from != localhost {
			c = 1
		}
	case metaKey == expr.MetaKeyMARK && bytes.Equal(e.Data, admittedMarkBytes):
		c = 1 // only pgha sets this mark
	default:
		return false, false
	}
	switch e.Op {
	case expr.CmpOpEq:
		return c == 0, true
	case expr.CmpOpNeq:
		return c != 0, true
	case expr.CmpOpLt:
		return c < 0, true
	case expr.CmpOpLte:
		return c <= 0, true
	case expr.CmpOpGt:
		return c > 0, true
	case expr.CmpOpGte:
		return c >= 0, true
	}
	return false, false
}

// namesLoopback reports whether a comparison is with the interface lo, whose index is 1.
func namesLoopback(key expr.MetaKey, data []byte) bool {
	switch key {
	case expr.MetaKeyIIF, expr.MetaKeyOIF:
		return len(data) == 4 && binaryutil.NativeEndian.Uint32(data) == 1
	case expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME:
		return string(bytes.TrimRight(data, "\x00")) == "lo"
	}
	return false
}

func evalRange(value []byte, e *expr.Range) (matches, known bool) {
	if value == nil || len(e.FromData) != len(value) || len(e.ToData) != len(value) {
		return false, false
	}
	in := bytes.Compare(e.FromData, value) <= 0 && bytes.Compare(value, e.ToData) <= 0
	return in == (e.Op == expr.CmpOpEq), true
}

func (t *foreignTable) evalLookup(value []byte, e *expr.Lookup) (matches, known bool) {
	set, ok := t.sets[e.SetName]
	if !ok || value == nil {
		return false, false
	}
	if set.hasMember != nil {
		in, known := set.hasMember[string(value)]
		return in != e.Invert, known
	}
	return set.contains(value) != e.Invert, true
}

// evalVerdictMap returns a map's possible verdicts and whether the lookup was exact.
func (t *foreignTable) evalVerdictMap(value []byte, e *expr.Lookup) (verdicts []expr.Verdict, certain bool) {
	set := t.sets[e.SetName]
	exact := value != nil && !set.interval
	for _, element := range set.elements {
		exact = exact && len(element.Key) == len(value) // otherwise a concatenated key
	}
	for _, element := range set.elements {
		if !exact || bytes.Equal(element.Key, value) {
			verdicts = append(verdicts, decodeVerdict(element.Val))
		}
	}
	return verdicts, exact
}

// decodeVerdict decodes a verdict map value, which the library leaves raw.
func decodeVerdict(value []byte) expr.Verdict {
	v := expr.Verdict{Kind: expr.VerdictReturn}
	ad, err := netlink.NewAttributeDecoder(value)
	if err != nil {
		return v
	}
	ad.ByteOrder = binary.BigEndian
	for ad.Next() {
		switch ad.Type() {
		case unix.NFTA_VERDICT_CODE:
			v.Kind = expr.VerdictKind(int32(ad.Uint32()))
		case unix.NFTA_VERDICT_CHAIN:
			v.Chain = ad.String()
		}
	}
	return v
}

func (s foreignSet) contains(key []byte) bool {
	in := false
	for _, e := range slices.SortedFunc(slices.Values(s.elements), compareElements) {
		c := bytes.Compare(e.Key, key)
		switch {
		case c == 0 && !e.IntervalEnd:
			return true
		case s.interval && c <= 0:
			in = !e.IntervalEnd
		}
	}
	return in
}

// evalXTMatch evaluates an iptables match extension.
func evalXTMatch(e *expr.Match, p packet) (matches, known bool) {
	source, port := p.tcpPorts()
	switch info := e.Info.(type) {
	case *xt.Comment:
		return true, true
	case *xt.Udp:
		in := info.DstPorts[0] <= port && port <= info.DstPorts[1]
		if !p.udp || in == (info.InvFlags&xt.UdpInvDestPorts != 0) {
			return false, true
		}
		return true, info.SrcPorts == [2]uint16{0, 65535}
	case *xt.Tcp:
		in := info.DstPorts[0] <= port && port <= info.DstPorts[1]
		if p.udp || in == (info.InvFlags&xt.TcpInvDestPorts != 0) {
			return false, true
		}
		in = info.SrcPorts[0] <= source && source <= info.SrcPorts[1]
		if in == (info.InvFlags&xt.TcpInvSrcPorts != 0) {
			return false, true
		}
		return true, info.FlagsMask == 0 && info.Option == 0
	case *xt.ConntrackMtinfo1:
		return p.evalConntrack(info.MatchFlags, info.InvertFlags, uint16(info.StateMask))
	case *xt.ConntrackMtinfo2:
		return p.evalConntrack(info.MatchFlags, info.InvertFlags, info.StateMask)
	case *xt.ConntrackMtinfo3:
		return p.evalConntrack(info.MatchFlags, info.InvertFlags, info.StateMask)
	case *xt.Unknown:
		if e.Name == "multiport" {
			return evalMultiport(*info, port)
		}
	}
	return false, false
}

func (p packet) evalConntrack(match, invert, states uint16) (matches, known bool) {
	if xt.ConntrackFlags(match)&^xt.ConntrackStateAlias != xt.ConntrackState {
		return false, false
	}
	isListed := uint32(states)&p.state() != 0
	return isListed != (xt.ConntrackFlags(invert)&xt.ConntrackState != 0), true
}

// evalMultiport evaluates a struct xt_multiport_v1: the direction, the port count, 15 ports, 15 flags that each mark the next
// port as the end of a range, and an invert flag.
func evalMultiport(info []byte, port uint16) (matches, known bool) {
	const maxPorts, flags, invert, source = 15, 2 + 2*15, 2 + 3*15, 0
	if len(info) <= invert || info[0] == source || info[1] > maxPorts {
		return false, false
	}
	in := false
	for i := 0; i < int(info[1]); i++ {
		first := binaryutil.NativeEndian.Uint16(info[2+2*i:])
		last := first
		if info[flags+i] != 0 && i+1 < int(info[1]) {
			i++
			last = binaryutil.NativeEndian.Uint16(info[2+2*i:])
		}
		in = in || first <= port && port <= last
	}
	return in != (info[invert] != 0), true
}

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

// foreign is what other programs have in nf_tables.
type foreign struct {
	chains []foreignChain
}

// foreignTable is what the rules of a table refer to.
type foreignTable struct {
	family nftables.TableFamily
	name   string
	rules  map[string][]*nftables.Rule // by chain
	sets   map[string]foreignSet
}

// foreignChain is a chain. Packets to this host come to those that are a base.
type foreignChain struct {
	table *foreignTable
	name  string
	base  bool
	shut  bool // its policy is drop
}

type foreignSet struct {
	elements []nftables.SetElement
	interval bool
	holds    map[string]bool // of a set of addresses: which members it has, and no others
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

// readForeign reads the tables of IP that are not pgha's, as far as they matter to the
// members.
func readForeign(conn *nftables.Conn, members []netip.Addr) (foreign, error) {
	var f foreign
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
			t = &foreignTable{family: c.Table.Family, name: c.Table.Name, rules: map[string][]*nftables.Rule{}, sets: map[string]foreignSet{}}
			if err := t.readSets(conn, c.Table, members); err != nil && !errors.Is(err, unix.ENOENT) {
				return f, err
			}
			tables[key] = t
		}
		rules, err := conn.GetRules(c.Table, c)
		if err != nil && !errors.Is(err, unix.ENOENT) { // it may have gone since
			return f, fmt.Errorf("list rules of chain %s of table %s: %w", c.Name, t, err)
		}
		t.rules[c.Name] = rules
		f.chains = append(f.chains, foreignChain{
			table: t, name: c.Name,
			base: c.Hooknum != nil && (c.Type == nftables.ChainTypeFilter || c.Type == "") &&
				(*c.Hooknum == *nftables.ChainHookInput || *c.Hooknum == *nftables.ChainHookPrerouting),
			shut: c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop,
		})
	}
	return f, nil
}

func (t *foreignTable) readSets(conn *nftables.Conn, of *nftables.Table, members []netip.Addr) error {
	sets, err := conn.GetSets(of)
	if err != nil {
		return fmt.Errorf("list sets of table %s: %w", t, err)
	}
	for _, s := range sets {
		if !s.IsMap && (s.KeyType.Name == nftables.TypeIPAddr.Name || s.KeyType.Name == nftables.TypeIP6Addr.Name) {
			// A list of a million bad addresses need not be read: the kernel looks into it.
			holds := map[string]bool{}
			for _, r := range hosts(members, s.KeyType.Name == nftables.TypeIP6Addr.Name) {
				key := r.first.AsSlice()
				_, err := conn.FindSetElements(s, []nftables.SetElement{{Key: key}})
				if err != nil && !errors.Is(err, unix.ENOENT) {
					return fmt.Errorf("look for %s in set %s of table %s: %w", r, s.Name, t, err)
				}
				holds[string(key)] = err == nil
			}
			t.sets[s.Name] = foreignSet{holds: holds}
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

// packet is the first one of a connection to a TCP port, from another host.
type packet struct {
	port uint16
	from netip.Addr // zero: from anybody
}

// fate is what becomes of a packet.
type fate int

const (
	falls  fate = iota // no rule has decided
	lets               // somebody gets through, or may get through
	blocks             // nobody gets through
)

// maxJumps bounds how deep chains are followed; the kernel allows 16.
const maxJumps = 16

// blocks reports whether the chain is sure to drop the packet.
func (c foreignChain) blocks(p packet) bool {
	switch c.table.follow(c.name, p, maxJumps) {
	case lets:
		return false
	case blocks:
		return true
	}
	return c.shut
}

func (t *foreignTable) follow(chain string, p packet, jumps int) fate {
	if jumps == 0 {
		return lets
	}
	mayReturn := false
	for _, rule := range t.rules[chain] {
		sure, verdicts := t.match(rule.Exprs, p)
		for _, v := range verdicts {
			var f fate
			switch v.Kind {
			case expr.VerdictAccept:
				f = lets
			case expr.VerdictDrop:
				f = blocks
			case expr.VerdictJump, expr.VerdictGoto:
				f = t.follow(v.Chain, p, jumps-1)
				if f == falls && sure && v.Kind == expr.VerdictGoto {
					return falls
				}
			case expr.VerdictReturn:
				if sure {
					return falls
				}
				mayReturn = true
			case expr.VerdictContinue:
			default: // somewhere into user space, or something new
				f = lets
			}
			switch {
			case f == lets:
				return lets
			case f == blocks && sure && mayReturn:
				return falls // some get here no more, and what comes later decides of them
			case f == blocks && sure:
				return blocks
			}
		}
	}
	return falls
}

// match tells what the rule does with the packet: no verdict where it cannot match,
// and whether it is sure to match.
func (t *foreignTable) match(exprs []expr.Any, p packet) (sure bool, verdicts []expr.Verdict) {
	sure = true
	var what expr.MetaKey // that was loaded last, if it is one
	var value []byte      // that was loaded last; nil where it is not known
	for _, e := range exprs {
		is, known := true, true
		switch e := e.(type) {
		case *expr.Counter, *expr.Objref, *expr.Log, *expr.Notrack, *expr.Immediate:
		case *expr.Meta:
			what, value = e.Key, p.meta(e.Key)
		case *expr.Payload:
			what, value = 0, t.payload(e, p)
		case *expr.Ct:
			what, value = 0, nil
			switch e.Key {
			case expr.CtKeySTATE:
				value = binaryutil.NativeEndian.PutUint32(expr.CtStateBitNEW)
			case expr.CtKeySTATUS:
				is = false // whatever is asked for, the first packet has not got it
			}
		case *expr.Bitwise:
			what, value = 0, masked(value, e)
		case *expr.Cmp:
			is, known = compared(what, value, e)
		case *expr.Range:
			is, known = ranged(value, e)
		case *expr.Lookup:
			if e.IsDestRegSet && e.DestRegister == unix.NFT_REG_VERDICT {
				v, exact := t.mapped(value, e)
				sure = sure && exact
				verdicts = append(verdicts, v...)
				continue
			}
			is, known = t.found(value, e)
		case *expr.Match:
			is, known = matched(e, p.port)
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
		case known && !is:
			return false, nil
		case !known:
			sure = false
		}
	}
	return sure, verdicts
}

// The following give what is loaded of a packet, nil where it is not known.

func (p packet) meta(key expr.MetaKey) []byte {
	switch {
	case key == expr.MetaKeyL4PROTO:
		return []byte{unix.IPPROTO_TCP}
	case key == expr.MetaKeyNFPROTO && p.from.IsValid():
		return []byte{familyOf(p.from.Is6()).number}
	}
	return nil
}

func (t *foreignTable) payload(e *expr.Payload, p packet) []byte {
	f := familyOf(p.from.Is6())
	switch {
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset == 2 && e.Len == 2:
		return binary.BigEndian.AppendUint16(nil, p.port)
	case e.Base != expr.PayloadBaseNetworkHeader:
	case e.Len == 1 && t.family == nftables.TableFamilyIPv4 && e.Offset == 9,
		e.Len == 1 && t.family == nftables.TableFamilyIPv6 && e.Offset == 6:
		return []byte{unix.IPPROTO_TCP}
	case p.from.IsValid() && e.Offset == f.offset && e.Len <= f.length:
		return p.from.AsSlice()[:e.Len] // the first bytes are enough for some networks
	}
	return nil
}

func masked(value []byte, e *expr.Bitwise) []byte {
	if value == nil || len(e.Mask) != len(value) || len(e.Xor) != len(value) {
		return nil
	}
	out := make([]byte, len(value))
	for i := range value {
		out[i] = value[i]&e.Mask[i] ^ e.Xor[i]
	}
	return out
}

// The following tell whether the packet matches, and whether that is known.

func compared(what expr.MetaKey, value []byte, e *expr.Cmp) (is, known bool) {
	var c int
	switch {
	case value != nil && len(value) == len(e.Data):
		c = bytes.Compare(value, e.Data)
	case what == expr.MetaKeyIIF && len(e.Data) == 4 && binaryutil.NativeEndian.Uint32(e.Data) == 1:
		c = 1 // another interface than lo, which is the first
	case what == expr.MetaKeyIIFNAME && bytes.Equal(bytes.TrimRight(e.Data, "\x00"), []byte("lo")):
		c = 1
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

func ranged(value []byte, e *expr.Range) (is, known bool) {
	if value == nil || len(e.FromData) != len(value) || len(e.ToData) != len(value) {
		return false, false
	}
	in := bytes.Compare(e.FromData, value) <= 0 && bytes.Compare(value, e.ToData) <= 0
	return in == (e.Op == expr.CmpOpEq), true
}

func (t *foreignTable) found(value []byte, e *expr.Lookup) (is, known bool) {
	set, ok := t.sets[e.SetName]
	if !ok || value == nil {
		return false, false
	}
	if set.holds != nil {
		in, known := set.holds[string(value)]
		return in != e.Invert, known
	}
	return set.contains(value) != e.Invert, true
}

// mapped gives the verdicts that a map may give, and whether there is but one.
func (t *foreignTable) mapped(value []byte, e *expr.Lookup) (verdicts []expr.Verdict, sure bool) {
	set := t.sets[e.SetName]
	exact := value != nil && !set.interval
	for _, element := range set.elements {
		exact = exact && len(element.Key) == len(value) // else it is of several fields
	}
	for _, element := range set.elements {
		if !exact || bytes.Equal(element.Key, value) {
			verdicts = append(verdicts, verdictOf(element.Val))
		}
	}
	return verdicts, exact
}

// verdictOf reads what a map gives, which the library leaves as it is.
func verdictOf(value []byte) expr.Verdict {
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
	for _, e := range slices.SortedFunc(slices.Values(s.elements), order) {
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

// matched looks into the matches of iptables.
func matched(e *expr.Match, port uint16) (is, known bool) {
	switch info := e.Info.(type) {
	case *xt.Comment:
		return true, true
	case *xt.Udp:
		return false, true
	case *xt.Tcp:
		in := info.DstPorts[0] <= port && port <= info.DstPorts[1]
		if in == (info.InvFlags&xt.TcpInvDestPorts != 0) {
			return false, true
		}
		return true, info.SrcPorts == [2]uint16{0, 65535} && info.FlagsMask == 0 && info.Option == 0
	case *xt.ConntrackMtinfo1:
		return tracked(info.MatchFlags, info.InvertFlags, uint16(info.StateMask))
	case *xt.ConntrackMtinfo2:
		return tracked(info.MatchFlags, info.InvertFlags, info.StateMask)
	case *xt.ConntrackMtinfo3:
		return tracked(info.MatchFlags, info.InvertFlags, info.StateMask)
	case *xt.Unknown:
		if e.Name == "multiport" {
			return multiport(*info, port)
		}
	}
	return false, false
}

func tracked(match, invert, states uint16) (is, known bool) {
	if xt.ConntrackFlags(match)&^xt.ConntrackStateAlias != xt.ConntrackState {
		return false, false
	}
	isNew := uint32(states)&expr.CtStateBitNEW != 0
	return isNew != (xt.ConntrackFlags(invert)&xt.ConntrackState != 0), true
}

// multiport reads struct xt_multiport_v1: what the ports are compared with, how
// many there are, 15 ports, 15 flags of which each says that the next port ends a
// range, and whether all is inverted.
func multiport(info []byte, port uint16) (is, known bool) {
	const most, flags, invert, source = 15, 2 + 2*15, 2 + 3*15, 0
	if len(info) <= invert || info[0] == source || info[1] > most {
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

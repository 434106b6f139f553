package kernel

import (
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	setOwner   = string(Owner)
	setReplica = string(Replica)
	setMoved   = "moved"

	chainGuard  = "guard"
	chainInput  = "input"
	chainOutput = "output"

	counterDropped = "dropped"
	counterReset   = "resets"

	// metaTimeNS loads the wall clock in nanoseconds since 1970, 8 bytes in the
	// host's order (NFT_META_TIME_NS, Linux 5.4).
	metaTimeNS expr.MetaKey = 30

	// Offsets in the TCP header.
	offsetSource, offsetDest, offsetFlags = 0, 2, 13

	tcpRST = 0x04
)

// The gate has its own table, because "inet pgha" is replaced whenever the firewall policy changes.
var table = &nftables.Table{Name: "pgha_gate", Family: nftables.TableFamilyINet}

var (
	setNames     = []string{setMoved, setOwner, setReplica}
	counterNames = []string{counterDropped, counterReset}

	// chainPriority runs the gate's chains before the table "inet pgha".
	chainPriority = *nftables.ChainPriorityFilter - 20
)

// chain is the expected definition of a chain.
type chain struct {
	name  string
	hook  *nftables.ChainHook // nil for a jump target
	rules [][]expr.Any
}

// layout returns the gate's chains for a port, with an expired guard. Only the guard chain ever changes.
//
// Matching is positive: a packet without a TCP header, such as a later fragment of unrelated traffic, matches no rule and passes.
//
// "replica" is looked up before "owner", because a lookup sees the newest generation of a set even if the packet started under
// the previous rules. During the transition from replica to owner, a packet that just misses the first set thus still matches the
// second.
func layout(port uint16) []chain {
	jumpGuard := &expr.Verdict{Kind: expr.VerdictJump, Chain: chainGuard}
	accept := &expr.Verdict{Kind: expr.VerdictAccept}
	drop := []expr.Any{count(counterDropped), &expr.Verdict{Kind: expr.VerdictDrop}}
	return []chain{
		{chainGuard, nil, [][]expr.Any{guard(0)}},
		{chainInput, nftables.ChainHookInput, [][]expr.Any{
			rule(inSet(offsetDest, setReplica), jumpGuard),
			rule(inSet(offsetDest, setOwner), jumpGuard),
			rule(inSet(offsetDest, setMoved), count(counterReset), &expr.Reject{Type: unix.NFT_REJECT_TCP_RST}),
			rule(isPort(offsetDest, port), drop...),
		}},
		{chainOutput, nftables.ChainHookOutput, [][]expr.Any{
			rule(inSet(offsetSource, setReplica), jumpGuard),
			rule(inSet(offsetSource, setOwner), jumpGuard),
			// The resets that the input chain sends come through here.
			rule(inSet(offsetSource, setMoved), append(hasFlag(tcpRST), accept)...),
			rule(isPort(offsetSource, port), drop...),
		}},
	}
}

// rule joins the expressions that match a packet with those that act on it.
func rule(match []expr.Any, then ...expr.Any) []expr.Any { return append(match, then...) }

func isTCP() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equals(unix.IPPROTO_TCP)}
}

// tcpPort loads one of a TCP packet's ports into register 1.
func tcpPort(offset uint32) []expr.Any {
	return slices.Concat(isTCP(), []expr.Any{&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2}})
}

func inSet(offset uint32, set string) []expr.Any {
	return append(tcpPort(offset), &expr.Lookup{SourceRegister: 1, SetName: set})
}

func isPort(offset uint32, port uint16) []expr.Any {
	return append(tcpPort(offset), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.BigEndian.PutUint16(port)})
}

func hasFlag(flag byte) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offsetFlags, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{flag}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{flag}},
	}
}

func count(counter string) expr.Any {
	return &expr.Objref{Type: unix.NFT_OBJECT_COUNTER, Name: counter}
}

// guard returns a rule that accepts until wall, in Unix nanoseconds. The kernel compares bytewise, so the time is converted to
// network byte order.
func guard(wall int64) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: metaTimeNS, Register: 1},
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 8, Size: 8},
		// The kernel would treat a negative time as the far future.
		&expr.Cmp{Op: expr.CmpOpLt, Register: 1, Data: binaryutil.BigEndian.PutUint64(uint64(max(wall, 0)))},
		&expr.Verdict{Kind: expr.VerdictAccept},
	}
}

// guardTime returns the deadline of a guard rule; ok is false for any other rule.
func guardTime(exprs []expr.Any) (wall int64, ok bool) {
	if len(exprs) < 3 {
		return 0, false
	}
	c, ok := exprs[2].(*expr.Cmp)
	if !ok || len(c.Data) != 8 {
		return 0, false
	}
	wall = int64(binaryutil.BigEndian.Uint64(c.Data))
	return wall, sameRule(exprs, guard(wall))
}

// namedSet returns a reference to a set. For uniformity all sets support timeouts, although "moved" uses none.
func namedSet(name string) *nftables.Set {
	return &nftables.Set{Table: table, Name: name, KeyType: nftables.TypeInetService, HasTimeout: true}
}

// flushSets, setGuard, addPort and deleteTable add to the batch that the next
// Flush of l.nft sends.

func (n *nftConn) flushSets(names ...string) {
	for _, name := range names {
		n.nft.FlushSet(namedSet(name))
	}
}

func (n *nftConn) setGuard(wall int64) { n.setGuardIn(table, wall) }

func (n *nftConn) setGuardIn(table *nftables.Table, wall int64) {
	c := &nftables.Chain{Table: table, Name: chainGuard}
	n.nft.FlushChain(c)
	n.nft.AddRule(&nftables.Rule{Table: table, Chain: c, Exprs: guard(wall)})
}

func (n *nftConn) addPort(set string, port uint16, timeout time.Duration) error {
	return n.nft.SetAddElements(namedSet(set), portElement(port, timeout))
}

func portElement(port uint16, timeout time.Duration) []nftables.SetElement {
	return []nftables.SetElement{{Key: binaryutil.BigEndian.PutUint16(port), Timeout: timeout}}
}

// deleteTable adds the table first, so that deleting it is valid whether or not
// it was there.
func (n *nftConn) deleteTable(t *nftables.Table) {
	n.nft.AddTable(t)
	n.nft.DelTable(t)
}

// writeTable replaces the table in one batch, with the gate closed.
func (n *nftConn) writeTable(port uint16, moved bool) error {
	n.deleteTable(table)
	n.nft.AddTable(table)
	for _, name := range counterNames {
		n.nft.AddObj(&nftables.NamedObj{Table: table, Name: name, Type: nftables.ObjTypeCounter, Obj: &expr.Counter{}})
	}
	for _, name := range setNames {
		var elements []nftables.SetElement
		if moved && name == setMoved {
			elements = portElement(port, 0)
		}
		if err := n.nft.AddSet(namedSet(name), elements); err != nil {
			return err
		}
	}
	n.addChains(table, layout(port))
	return n.nft.Flush()
}

func (n *nftConn) addChains(table *nftables.Table, chains []chain) {
	policy := nftables.ChainPolicyAccept
	for _, c := range chains {
		nc := &nftables.Chain{Table: table, Name: c.name}
		if c.hook != nil {
			nc.Type, nc.Hooknum = nftables.ChainTypeFilter, c.hook
			nc.Priority, nc.Policy = &chainPriority, &policy
		}
		n.nft.AddChain(nc)
		for _, exprs := range c.rules {
			n.nft.AddRule(&nftables.Rule{Table: table, Chain: nc, Exprs: exprs})
		}
	}
}

package kernel

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The bypass translates new client connections from HAProxy's ports to PostgreSQL's. It has its own table, and the gate filters its
// packets after the translation, like any others. docs/design/architecture.md explains each rule.

var bypassTable = &nftables.Table{Name: "pgha_bypass", Family: nftables.TableFamilyINet}

// natHolderTable keeps the kernel translating open sessions after "nft flush ruleset", which spares a table that a process owns.
var natHolderTable = &nftables.Table{Name: "pgha_nat", Family: nftables.TableFamilyINet, Flags: nftables.TableFlagOwner}

const (
	setNew, setSessions, setUntracked = "new", "sessions", "untracked"
	chainClients, chainReset          = "clients", "outgoing_reset"
	counterTranslated                 = "translated"

	ctOriginal, ctReply = 0, 1
	ctStatusConfirmed   = 1 << 3
	ctStatusSNAT        = 1 << 4
	ctStatusDNAT        = 1 << 5
	// Offsets in the TCP header.
	offsetSequence, offsetChecksum = 4, 16
)

// BypassLayout is the part of the bypass that rarely changes.
type BypassLayout struct {
	Server    netip.Addr   // on which PostgreSQL listens
	Addresses []netip.Addr // to which clients connect; the first is Server
	Clients   []netip.Prefix
	Members   []netip.Addr // their connections are not translated
	Pooler    PoolerLayout // zero without a pooler
}

// BypassPorts are ports with an expiry.
type BypassPorts struct {
	Ports []uint16
	For   time.Duration
}

// BypassLease is the part of the bypass that expires in the kernel.
type BypassLease struct {
	New       BypassPorts // on which new connections are translated
	Pooled    BypassPorts // on which new connections to and from the pooler skip HAProxy
	Sessions  BypassPorts // whose translated sessions continue; all others are reset
	Untracked BypassPorts // on which the members' traffic needs no entry in the connection tracking table
}

// RenewBypass sets the lease. If layout is not nil, it also rewrites the table. Translated sessions continue, because it is one batch.
func (k *Kernel) RenewBypass(ctx context.Context, layout *BypassLayout, lease BypassLease) error {
	return k.transaction(ctx, func(l *nftConn) error {
		if needed, err := l.othersNeedTracking(); err != nil || needed {
			lease.Untracked.Ports = nil
		}
		if layout != nil {
			k.holdNAT(*layout)
			l.deleteTable(bypassTable)
			l.nft.AddTable(bypassTable)
			l.nft.AddObj(&nftables.NamedObj{Table: bypassTable, Name: counterTranslated,
				Type: nftables.ObjTypeCounter, Obj: &expr.Counter{}})
		}
		sets := map[string]BypassPorts{
			setNew: lease.New, setPooled: lease.Pooled, setSessions: lease.Sessions, setUntracked: lease.Untracked,
		}
		for name, ports := range sets {
			var elements []nftables.SetElement
			for _, port := range ports.Ports {
				elements = append(elements, portElement(port, max(ports.For.Truncate(time.Millisecond), MinRemaining))...)
			}
			if err := l.nft.AddSet(bypassSet(name), nil); err != nil {
				return err
			}
			l.nft.FlushSet(bypassSet(name))
			if err := l.nft.SetAddElements(bypassSet(name), elements); err != nil {
				return err
			}
		}
		if layout != nil {
			if err := layout.addChains(l.nft, k.port); err != nil {
				return err
			}
			k.addEarlyDemuxChains(l.nft, bypassTable, *layout)
		}
		return l.nft.Flush()
	})
}

// SuspendBypass sends new connections to HAProxy. Translated sessions continue until their lease ends.
func (k *Kernel) SuspendBypass(ctx context.Context) error {
	return k.transaction(ctx, func(l *nftConn) error {
		if err := l.nft.AddSet(bypassSet(setPooled), nil); err != nil { // the table of an older version lacks it
			return err
		}
		l.nft.FlushSet(bypassSet(setPooled))
		l.nft.FlushSet(bypassSet(setNew))
		return l.nft.Flush()
	})
}

// RemoveBypass deletes the table, and with it pgha's use of connection tracking. It breaks translated sessions.
func (k *Kernel) RemoveBypass(ctx context.Context) error {
	k.mu.Lock()
	k.releaseNAT()
	k.mu.Unlock()
	return k.release(ctx, bypassTable)
}

// holdNAT creates natHolderTable. That table lives as long as the netlink connection that created it, so it gets its own: any error
// closes k.conn. Failures are ignored, because the bypass also works without the table.
func (k *Kernel) holdNAT(layout BypassLayout) {
	if k.natHolder != nil {
		return
	}
	holder, err := nftables.New(nftables.WithNetNSFd(k.netns), nftables.AsLasting())
	if err != nil {
		return
	}
	k.natHolder = holder
	chain := holder.AddChain(&nftables.Chain{Table: holder.AddTable(natHolderTable), Name: "hold", Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest})
	holder.AddRule(&nftables.Rule{Table: natHolderTable, Chain: chain, Exprs: isInvalid()}) // any use keeps connection tracking on
	k.addEarlyDemuxChains(holder, natHolderTable, layout)
	if holder.Flush() != nil { // Linux before 5.12
		k.releaseNAT()
	}
}

func (k *Kernel) releaseNAT() {
	if k.natHolder != nil {
		_ = k.natHolder.CloseLasting() // the kernel deletes the table
		k.natHolder = nil
	}
}

// CountTranslated returns the number of connections translated since the table was written, or 0 without a table.
func (k *Kernel) CountTranslated(ctx context.Context) (count uint64) {
	_ = k.transaction(ctx, func(l *nftConn) error {
		object, _ := l.nft.GetObject(&nftables.CounterObj{Table: bypassTable, Name: counterTranslated})
		if counter, ok := object.(*nftables.CounterObj); ok {
			count = counter.Packets
		}
		return nil
	})
	return count
}

func bypassSet(name string) *nftables.Set {
	return &nftables.Set{Table: bypassTable, Name: name, KeyType: nftables.TypeInetService, HasTimeout: true}
}

// othersNeedTracking reports whether another program's rules may depend on connection tracking. A stateful firewall would drop untracked
// replies, and masquerading would not return them to a container.
func (n *nftConn) othersNeedTracking() (bool, error) {
	legacy, _ := os.ReadFile("/proc/self/net/ip_tables_names") // missing without iptables-legacy
	chains, err := n.nft.ListChains()
	return len(legacy) > 0 || slices.ContainsFunc(chains, func(c *nftables.Chain) bool {
		filters := c.Hooknum != nil && (*c.Hooknum == *nftables.ChainHookInput || *c.Hooknum == *nftables.ChainHookForward)
		return (filters || c.Type == nftables.ChainTypeNAT) && !strings.HasPrefix(c.Table.Name, "pgha")
	}), err
}

// addChains adds the rules. Every query passes the filter chains, so each begins with the test that decides for most packets.
func (b BypassLayout) addChains(nft *nftables.Conn, port uint16) error {
	addBypassChain(nft, &nftables.Chain{Name: chainClients}, b.clientRules(port)...)
	addBypassChain(nft, &nftables.Chain{Name: "translate", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting,
		Priority: nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest + 10)}, b.translateRules()...)
	addBypassChain(nft, filterChain("expire", nftables.ChainHookInput, chainPriority-2), b.expireRules(port)...)
	// Between the gate and the socket, every firewall sees the address and port that the client has used.
	addBypassChain(nft, filterChain("show_original", nftables.ChainHookInput, chainPriority+1), b.showOriginalRule(port))
	addBypassChain(nft, filterChain("deliver", nftables.ChainHookInput, *nftables.ChainPriorityNATSource-1), b.deliverRule(port))
	addBypassChain(nft, &nftables.Chain{Name: chainReset}, b.resetRules(port)...)
	addBypassChain(nft, filterChain("resets", nftables.ChainHookOutput, chainPriority-2),
		rule(slices.Concat(isTCP(), hasFlag(tcpRST)), goTo(chainReset)))
	b.addPoolerChains(nft, port)
	return b.addUntrackChains(nft)
}

func filterChain(name string, hook *nftables.ChainHook, priority nftables.ChainPriority) *nftables.Chain {
	return &nftables.Chain{Name: name, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: &priority}
}

func addBypassChain(nft *nftables.Conn, c *nftables.Chain, rules ...[]expr.Any) {
	c.Table = bypassTable
	nft.AddChain(c)
	for _, exprs := range rules {
		nft.AddRule(&nftables.Rule{Table: bypassTable, Chain: c, Exprs: exprs})
	}
}

// translateRules pass a new connection to clientRules while its port is in the set "new".
func (b BypassLayout) translateRules() (rules [][]expr.Any) {
	for _, a := range b.Addresses {
		// Only a SYN: connection tracking also takes an older session of HAProxy for a new connection.
		rules = append(rules, rule(slices.Concat(isDestination(a), inSet(offsetDest, setNew), isSYN()), goTo(chainClients)))
	}
	return rules
}

// expireRules reset a translated session once the port that its client has used is no longer in the set "sessions".
func (b BypassLayout) expireRules(port uint16) [][]expr.Any {
	return [][]expr.Any{
		rule(isPort(offsetDest, port), loadOriginalPort(), &expr.Lookup{SourceRegister: 1, SetName: setSessions},
			&expr.Verdict{Kind: expr.VerdictAccept}),
		rule(b.isTranslated(ctOriginal, port), loadOriginalPort(), &expr.Lookup{SourceRegister: 1, SetName: setSessions, Invert: true},
			&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}),
		// A segment outside the window is not translated, and HAProxy's listener would answer it with a reset.
		rule(slices.Concat(isInvalid(), inSet(offsetDest, setSessions)), &expr.Verdict{Kind: expr.VerdictDrop}),
	}
}

// showOriginalRule gives a translated packet the port and address back that its client has used, for the firewalls behind the gate.
// It needs fewer tests than isTranslated, because the packet still has PostgreSQL's address and port. Like deliverRule, it always
// writes the port, but the address only if the client has used another one.
func (b BypassLayout) showOriginalRule(port uint16) []expr.Any {
	address := destinationField(b.Server)
	original := b.loadTracked(expr.CtKeyDSTIP, expr.CtKeyDSTIP6, ctOriginal)
	return rule(slices.Concat(hasDNAT(), rule(address.load(), equals(b.Server.AsSlice()...)), isPort(offsetDest, port)),
		loadOriginalPort(), writePort(offsetDest),
		original, differs(b.Server.AsSlice()...), original, address.write())
}

// deliverRule undoes showOriginalRule behind the firewalls, so that the packet reaches PostgreSQL's socket.
func (b BypassLayout) deliverRule(port uint16) []expr.Any {
	address := destinationField(b.Server)
	return rule(b.isTranslated(ctOriginal, port),
		immediate(1, binaryutil.BigEndian.PutUint16(port)), writePort(offsetDest),
		address.read(), differs(b.Server.AsSlice()...), immediate(1, b.Server.AsSlice()), address.write())
}

// resetRules handle outgoing resets.
func (b BypassLayout) resetRules(port uint16) [][]expr.Any {
	loadSequence := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offsetSequence, Len: 4}
	return [][]expr.Any{
		// A reset with the sequence number 0 refuses a connection. It is dropped, so the client repeats its SYN and reaches HAProxy.
		rule(b.isTranslated(ctReply, port), loadSequence, equals(0, 0, 0, 0), &expr.Verdict{Kind: expr.VerdictDrop}),
		// Other resets get the port that the client has used as their source, and so pass a closed gate. They carry no data.
		rule(b.isTranslated(ctReply, port), loadOriginalPort(), writePort(offsetSource)),
	}
}

// clientRules translate connections from the clients' networks to PostgreSQL, except those from members.
func (b BypassLayout) clientRules(port uint16) (rules [][]expr.Any) {
	for _, m := range b.Members {
		rules = append(rules, rule(sourceField(m).in(netip.PrefixFrom(m, m.BitLen())), &expr.Verdict{Kind: expr.VerdictAccept}))
	}
	for _, network := range b.Clients {
		rules = append(rules, rule(sourceField(network.Addr()).in(network),
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equals(unix.IPPROTO_TCP), count(counterTranslated),
			immediate(1, b.Server.AsSlice()), immediate(2, binaryutil.BigEndian.PutUint16(port)),
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(sourceField(b.Server).family), RegAddrMin: 1, RegProtoMin: 2}))
	}
	return rules
}

// isTranslated matches the TCP packets in one direction of a connection that was translated to PostgreSQL.
func (b BypassLayout) isTranslated(direction byte, port uint16) []expr.Any {
	// A packet that has passed the gate with hiddenPort must never get PostgreSQL's port back.
	visiblePort := append(tcpPort(offsetDest), isNonzero(2))
	return slices.Concat(hasDNAT(), b.anyAddress(), visiblePort, b.isTracked(direction, port))
}

func hasDNAT() []expr.Any { return compareStatus(ctStatusDNAT, expr.CmpOpEq, ctStatusDNAT) }

func loadOriginalPort() expr.Any {
	return &expr.Ct{Key: expr.CtKeyPROTODST, Direction: ctOriginal, Register: 1}
}

func goTo(chain string) expr.Any { return &expr.Verdict{Kind: expr.VerdictGoto, Chain: chain} }

// anyAddress matches every packet in the server's family.
func (b BypassLayout) anyAddress() []expr.Any {
	return append(destinationField(b.Server).load(), isNonzero(b.Server.BitLen()/8))
}

// isTracked matches one direction of a tracked connection that ends at PostgreSQL. Its rule must first match an address and a TCP port.
// Otherwise "nft list ruleset" omits the protocols and prints a rule that nft cannot load.
func (b BypassLayout) isTracked(direction byte, port uint16) []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, equals(direction),
		&expr.Ct{Key: expr.CtKeyPROTOSRC, Direction: ctReply, Register: 1}, equals(binaryutil.BigEndian.PutUint16(port)...),
		b.loadTracked(expr.CtKeySRCIP, expr.CtKeySRCIP6, ctReply), equals(b.Server.AsSlice()...)}
}

// compareStatus compares the bits of mask in the connection's status with value.
func compareStatus(mask uint32, op expr.CmpOp, value uint32) []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeySTATUS, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(mask), Xor: make([]byte, 4)},
		&expr.Cmp{Op: op, Register: 1, Data: binaryutil.NativeEndian.PutUint32(value)}}
}

func isNonzero(length int) expr.Any { return differs(make([]byte, length)...) }

func isInvalid() []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}, equals(binaryutil.NativeEndian.PutUint32(expr.CtStateBitINVALID)...)}
}

func (b BypassLayout) loadTracked(key4, key6 expr.CtKey, direction uint32) expr.Any {
	if b.Server.Is6() {
		return &expr.Ct{Key: key6, Direction: direction, Register: 1}
	}
	return &expr.Ct{Key: key4, Direction: direction, Register: 1}
}

func immediate(register uint32, data []byte) expr.Any {
	return &expr.Immediate{Register: register, Data: data}
}

func writePort(offset uint32) expr.Any {
	return &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: 2,
		CsumType: expr.CsumTypeInet, CsumOffset: offsetChecksum}
}

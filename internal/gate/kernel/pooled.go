package kernel

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The pooled bypass skips HAProxy twice: it leads clients to the pooler, and the pooler to PostgreSQL.
// Each step applies to new connections while its port is in the set "pooled". docs/design/architecture.md explains the rules.

const (
	setPooled           = "pooled"
	icmpPortUnreachable = 3
)

// PoolerLayout describes a pooler on this host. It needs a server with an IPv4 address.
type PoolerLayout struct {
	ClientPort uint16         // HAProxy's port for pooled clients
	Listener   netip.AddrPort // the pooler's socket, which gets those clients after [MakeTransparent]
	Route      netip.AddrPort // HAProxy's listener for the pooler's own connections
	UID        uint32         // of the pooler
}

func (b BypassLayout) addPoolerChains(nft *nftables.Conn, port uint16) {
	if b.Pooler == (PoolerLayout{}) {
		return
	}
	natChain := func(name string, hook *nftables.ChainHook, priority *nftables.ChainPriority) *nftables.Chain {
		return &nftables.Chain{Name: name, Type: nftables.ChainTypeNAT, Hooknum: hook, Priority: priority}
	}
	addBypassChain(nft, filterChain("pooler_clients", nftables.ChainHookPrerouting, *nftables.ChainPriorityFilter), b.steerRules()...)
	addBypassChain(nft, filterChain("pooler_track", nftables.ChainHookOutput, *nftables.ChainPriorityRaw-1), b.trackOwnRules(port)...)
	addBypassChain(nft, natChain("pooler_route", nftables.ChainHookOutput, nftables.ChainPriorityNATDest), b.poolerRouteRule(port))
	addBypassChain(nft, filterChain("pooler_late", nftables.ChainHookOutput, chainPriority-2), b.lateAttemptRule(port))
	addBypassChain(nft, natChain("pooler_source", nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource), b.poolerSourceRule(port))
}

// steerRules give a client's SYN to the pooler's socket. Unless that socket exists and is transparent, they do nothing.
func (b BypassLayout) steerRules() (rules [][]expr.Any) {
	p := b.Pooler
	for _, a := range b.Addresses {
		isNew := slices.Concat(isPort(offsetDest, p.ClientPort), isSYN(), isDestination(a), inSet(offsetDest, setPooled))
		rules = append(rules, rule(slices.Concat(isNew, loadTarget(p.Listener)),
			&expr.TProxy{Family: unix.NFPROTO_IPV4, RegAddr: 1, RegPort: 2}, count(counterTranslated)))
	}
	return rules
}

// trackOwnRules keep this host's connections to its own PostgreSQL tracked, because replies to the pooler look like those to HAProxy.
// A packet that has been given a zone, even the default one, is exempt from "notrack".
func (b BypassLayout) trackOwnRules(port uint16) (rules [][]expr.Any) {
	for _, offset := range []uint32{offsetSource, offsetDest} {
		rules = append(rules, rule(slices.Concat(isPort(offset, port), isDestination(b.Server)),
			immediate(1, []byte{0, 0}), &expr.Ct{Key: expr.CtKeyZONE, SourceRegister: true, Register: 1}))
	}
	return rules
}

// poolerRouteRule translates the pooler's new connections from HAProxy's listener to PostgreSQL. It leaves those of other processes
// alone, because their sessions may outlive the pooler and these rules.
func (b BypassLayout) poolerRouteRule(port uint16) []expr.Any {
	p := b.Pooler
	isNew := slices.Concat(isDestination(p.Route.Addr()), isPort(offsetDest, p.Route.Port()), isSYN(), inSet(offsetDest, setPooled))
	return rule(slices.Concat(isNew, p.isSender(), loadTarget(netip.AddrPortFrom(b.Server, port))),
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2})
}

// poolerSourceRule makes PostgreSQL see the node's address, as it does through HAProxy.
func (b BypassLayout) poolerSourceRule(port uint16) []expr.Any {
	return rule(slices.Concat(b.isTranslated(ctOriginal, port), b.Pooler.isSender()),
		immediate(1, b.Server.AsSlice()), &expr.NAT{Type: expr.NATTypeSourceNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1})
}

// lateAttemptRule refuses a repeated SYN once the bypass has ended. It answers with ICMP, because resetRules would drop a reset.
func (b BypassLayout) lateAttemptRule(port uint16) []expr.Any {
	isRepeated := slices.Concat(isTCP(), isSYN(), compareStatus(ctStatusConfirmed, expr.CmpOpEq, ctStatusConfirmed))
	return rule(slices.Concat(isRepeated, b.isTranslated(ctOriginal, port), b.Pooler.isSender()),
		loadOriginalPort(), &expr.Lookup{SourceRegister: 1, SetName: setPooled, Invert: true},
		&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: icmpPortUnreachable})
}

// isSender matches the packets that the pooler sends.
func (p PoolerLayout) isSender() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeySKUID, Register: 1}, equals(binaryutil.NativeEndian.PutUint32(p.UID)...)}
}

// loadTarget puts an address into register 1, and its port into register 2.
func loadTarget(to netip.AddrPort) []expr.Any {
	return []expr.Any{immediate(1, to.Addr().AsSlice()), immediate(2, binaryutil.BigEndian.PutUint16(to.Port()))}
}

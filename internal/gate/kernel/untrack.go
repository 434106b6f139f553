package kernel

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const chainUntrack = "untrack"

// addUntrackChains keeps the members' traffic out of connection tracking. Any other packet costs one lookup, however many members exist.
func (b BypassLayout) addUntrackChains(nft *nftables.Conn) error {
	peers := append(slices.Clip(b.Members), netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	var in, out [][]expr.Any
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		elements := addressElements(peers, family)
		if len(elements) == 0 {
			continue
		}
		keyType := sourceField(family).keyType()
		// With a size, the kernel chooses a faster hash table.
		set := &nftables.Set{Table: bypassTable, Name: "members_" + keyType.Name, KeyType: keyType, Size: uint32(len(elements))}
		if err := nft.AddSet(set, elements); err != nil {
			return err
		}
		isMember := &expr.Lookup{SourceRegister: 1, SetName: set.Name}
		in = append(in, rule(sourceField(family).load(), isMember, goTo(chainUntrack)))
		out = append(out, rule(destinationField(family).load(), isMember, goTo(chainUntrack)))
	}
	addBypassChain(nft, &nftables.Chain{Name: chainUntrack}, untrackRules()...)
	addBypassChain(nft, filterChain("untrack_in", nftables.ChainHookPrerouting, *nftables.ChainPriorityRaw), in...)
	addBypassChain(nft, filterChain("untrack_out", nftables.ChainHookOutput, *nftables.ChainPriorityRaw), out...)
	return nil
}

// addressElements returns the addresses that have the same IP version as family.
func addressElements(addresses []netip.Addr, family netip.Addr) (elements []nftables.SetElement) {
	for _, a := range addresses {
		if a.BitLen() == family.BitLen() {
			elements = append(elements, nftables.SetElement{Key: a.AsSlice()})
		}
	}
	return elements
}

// untrackRules match requests and replies. A SYN is never a reply, whatever its source port.
func untrackRules() (rules [][]expr.Any) {
	reply := append(inSet(offsetSource, setUntracked), hasFlag(tcpACK)...)
	udp := inSet(offsetDest, setUntracked)
	udp[1] = equals(unix.IPPROTO_UDP) // replaces the comparison with TCP; both headers have the port at the same offset
	for _, match := range [][]expr.Any{inSet(offsetDest, setUntracked), reply, udp} {
		rules = append(rules, rule(match, &expr.Notrack{}, &expr.Verdict{Kind: expr.VerdictAccept}))
	}
	return rules
}

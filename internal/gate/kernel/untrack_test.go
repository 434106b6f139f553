//go:build integration || full

package kernel

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

func TestOnlyMembersAreUntracked(t *testing.T) {
	for _, server := range []string{"10.9.0.1", "fd00:9::1"} {
		t.Run(server, func(t *testing.T) { checkUntracked(t, netip.MustParseAddr(server)) })
	}
}

func checkUntracked(t *testing.T, server netip.Addr) {
	h := newHost(t)
	h.open(Owner, longTTL)
	nft(t, h.ns, fmt.Sprintf("add table inet observer { counter tracked {}; "+
		"chain requests { type filter hook prerouting priority 0; tcp dport %[1]d ct state != untracked counter name tracked; }; "+
		"chain replies { type filter hook output priority 0; tcp sport %[1]d ct state != untracked counter name tracked; }; }", testPort))
	isTracked := func(sourcePort int, members ...netip.Addr) bool {
		lease := BypassLease{Untracked: BypassPorts{Ports: []uint16{testPort}, For: longTTL}}
		must.Succeed(t, h.k.RenewBypass(t.Context(), &BypassLayout{Server: server, Members: members}, lease))
		h.connectFromPort(sourcePort, netip.AddrPortFrom(server, testPort)).mustRoundTrip()
		return !strings.Contains(nft(t, h.ns, "list counter inet observer tracked"), "packets 0 ")
	}
	listRules := func() string {
		return nft(t, h.ns, "list chain inet pgha_bypass untrack_in") + nft(t, h.ns, "list chain inet pgha_bypass untrack_out")
	}

	client := server.Next()
	if isTracked(20000, server, server, client, client.Next()) {
		t.Error("a member's connection is tracked")
	}
	withMany := listRules()
	if !isTracked(20001, server) {
		t.Error("a former member's connection is not tracked")
	}
	if withOne := listRules(); withOne != withMany {
		t.Errorf("the rules for every packet depend on the members:\n%s\n%s", withOne, withMany)
	}
}

func TestContainerRulesKeepTracking(t *testing.T) {
	h := newHost(t)
	server := netip.MustParseAddr("10.9.0.1")
	lease := BypassLease{Untracked: BypassPorts{Ports: []uint16{testPort}, For: longTTL}}
	for _, chain := range []string{"type nat hook postrouting priority 100", "type filter hook forward priority 0"} {
		nft(t, h.ns, "add table ip containers { chain rules { "+chain+"; }; }")
		must.Succeed(t, h.k.RenewBypass(t.Context(), &BypassLayout{Server: server, Members: []netip.Addr{server}}, lease))
		if set := nft(t, h.ns, "list set inet pgha_bypass untracked"); strings.Contains(set, "elements") {
			t.Errorf("with a chain of %s: %s", chain, set)
		}
		nft(t, h.ns, "delete table ip containers")
	}
}

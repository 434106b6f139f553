package settings

import (
	"net/netip"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestDecideTrust(t *testing.T) {
	type addresses = map[string]netip.Addr
	known, moved, forged := netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.4"), netip.MustParseAddr("10.0.0.3")
	members := []cluster.Member{{Name: "n2", Role: cluster.RoleData, Addr: forged}, {Name: "w", Role: cluster.RoleWitness}}
	for _, tc := range []struct {
		name                          string
		stated                        addresses
		enforced, ready, wantEnforced bool
		wantAddr                      netip.Addr
	}{
		{name: "upgrade complete", stated: addresses{"n2": known}, ready: true, wantEnforced: true, wantAddr: known},
		{name: "not signed yet", stated: addresses{"n2": known}, wantAddr: known},
		{name: "peer of unknown version", ready: true, wantAddr: known},
		{name: "peer not upgraded", stated: addresses{"n2": {}}, ready: true},
		{name: "peer rolled back", stated: addresses{"n2": {}}, enforced: true, ready: true},
		{name: "signature deleted while the peer is down", enforced: true, wantEnforced: true, wantAddr: known},
		{name: "witness claims an earlier version", stated: addresses{"w": {}}, enforced: true, wantEnforced: true, wantAddr: known},
		{name: "peer replaced", stated: addresses{"n2": moved}, enforced: true, wantEnforced: true, wantAddr: moved},
	} {
		before := config.Trust{Enforced: tc.enforced, Addresses: addresses{"n2": known}}
		got := decideTrust(before, members, tc.stated, tc.ready)
		if got.Enforced != tc.wantEnforced || got.Addresses["n2"] != tc.wantAddr {
			t.Errorf("%s: got %+v, want enforcement %t and address %s", tc.name, got, tc.wantEnforced, tc.wantAddr)
		}
	}
}

package hostfirewall

import (
	"net/netip"
	"slices"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func TestDirectPortIsGuarded(t *testing.T) {
	for _, c := range []struct {
		role cluster.NodeRole
		port uint16
		want bool
	}{
		{cluster.RoleData, 5434, true},
		{cluster.RoleData, 8008, false}, // Patroni's port stays closed
		{cluster.RoleWitness, 5434, false},
	} {
		in := policyInput{role: c.role, address: netip.MustParseAddr("10.0.0.1"), ports: cluster.DefaultPorts()}
		in.settings.Mode = config.FirewallPorts
		in.world.Settings.DirectPort = c.port
		p, err := buildPolicy(in)
		got := slices.Contains(p.Ports.Numbers(), c.port) && slices.Contains(p.Ports.Client(), c.port)
		if err != nil || got != c.want {
			t.Errorf("%+v: limited to clients: %t, error %v", c, got, err)
		}
	}
}

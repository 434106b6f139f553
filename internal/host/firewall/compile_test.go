package firewall

import (
	"flag"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

var update = flag.Bool("update", false, "write the golden files anew")

var testPorts = Ports{
	Postgres: 5442, ReadWrite: 5432, ReadOnly: 5433, Patroni: 8008,
	EtcdClient: 2379, EtcdPeer: 2380, Stats: 8404, Health: 8405, API: 8432,
}

func testPolicies() map[string]Policy {
	return map[string]Policy{
		"off": {Mode: ModeOff},
		"members": {
			Mode: ModePorts, Ports: testPorts,
			Members: addrs("10.0.0.12", "10.0.0.11", "::ffff:10.0.0.13", "10.0.0.11"),
		},
		"full": {
			Mode: ModePorts, Ports: testPorts,
			Members:  addrs("10.0.0.11", "fd00::11", "fd00::12"),
			Clients:  prefixes("10.1.0.0/16", "10.1.7.0/24", "10.2.0.0/16", "192.0.2.7/32", "10.4.0.0/24", "10.4.1.0/25", "2001:db8::/32"),
			Probes:   addrs("168.63.129.16", "fe80::1"),
			JoinOpen: true,
		},
		"everybody": {
			Mode: ModePorts, Ports: testPorts,
			Members: addrs("10.0.0.11"), Clients: prefixes("0.0.0.0/0", "::/0"),
		},
		"witness": {
			Mode: ModePorts, Ports: Ports{EtcdClient: 2379, EtcdPeer: 2380, API: 8432},
			Members: addrs("10.0.0.11", "10.0.0.12", "10.0.0.13"),
		},
		"former": {
			Mode: ModePorts, Ports: testPorts,
			Members: addrs("10.0.0.11"), Former: addrs("10.0.0.12", "10.0.0.12", "fd00::13"),
		},
		"extra": {
			Mode: ModePorts, Ports: testPorts, Log: true,
			Members: addrs("10.0.0.11"), Clients: prefixes("10.1.0.0/16"),
			Extra: mustParseRules(
				"deny tcp/5432-5433 from 10.1.7.0/24 # the test floor",
				"allow tcp/5430-5450 from 10.2.0.0/16",
				"allow tcp/9100 from 10.0.0.0/8, 2001:db8::/32 # node exporter",
				"deny tcp/9100", "deny udp/5353",
			),
		},
		"host": {
			Mode: ModeHost, Ports: testPorts, SSH: []uint16{22},
			Members: addrs("10.0.0.11", "fd00::11"), Clients: prefixes("10.1.0.0/16"),
		},
		"hostfull": {
			Mode: ModeHost, Ports: testPorts, Log: true, JoinOpen: true,
			Members: addrs("10.0.0.11", "fd00::11"), Clients: prefixes("10.1.0.0/16"),
			SSH: []uint16{2222, 22}, Managers: prefixes("10.9.0.0/24", "fd00:9::/64"),
			Live: addrs("192.0.2.7", "2001:db8::7"), LiveFor: 90 * time.Second,
			Extra: mustParseRules(
				"allow tcp/9100-9110 from 10.0.0.0/8, 2001:db8::/32 # exporters",
				"deny udp/53 from 192.0.2.0/24", "allow udp/53", "allow tcp/5433",
			),
		},
	}
}

func mustParseRules(texts ...string) []CustomRule {
	var out []CustomRule
	for _, s := range texts {
		e, err := ParseCustomRule(s)
		if err != nil {
			panic(err)
		}
		out = append(out, e)
	}
	return out
}

func TestCompileGolden(t *testing.T) {
	for name, policy := range testPolicies() {
		t.Run(name, func(t *testing.T) {
			r, err := Compile(policy)
			if err != nil {
				t.Fatal(err)
			}
			golden := filepath.Join("testdata", name+".golden")
			if *update {
				if err := os.WriteFile(golden, []byte(r.String()), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(string(want), r.String()); d != "" {
				t.Errorf("ruleset differs from %s (-want +got):\n%s", golden, d)
			}
		})
	}
}

func TestValidate(t *testing.T) {
	with := func(change func(*Policy)) Policy {
		p := testPolicies()["members"]
		change(&p)
		return p
	}
	tests := map[string]struct {
		policy Policy
		want   string // part of the error; "" for none
	}{
		"good":               {with(func(*Policy) {}), ""},
		"off needs nothing":  {Policy{Mode: ModeOff}, ""},
		"no mode":            {Policy{}, `unknown firewall mode ""`},
		"unknown mode":       {with(func(p *Policy) { p.Mode = "hosts" }), `unknown firewall mode "hosts"`},
		"no ports":           {with(func(p *Policy) { p.Ports = Ports{} }), "has no port"},
		"port twice":         {with(func(p *Policy) { p.Ports.ReadOnly = 5432 }), "port 5432 is assigned to both readwrite and readonly"},
		"join without API":   {with(func(p *Policy) { p.Ports.API = 0; p.JoinOpen = true }), "has no API port"},
		"no members":         {with(func(p *Policy) { p.Members = nil }), "has no member"},
		"empty member":       {with(func(p *Policy) { p.Members = append(p.Members, netip.Addr{}) }), "member address is empty"},
		"member with zone":   {with(func(p *Policy) { p.Members = addrs("fe80::1%eth0") }), "has a zone"},
		"unspecified member": {with(func(p *Policy) { p.Members = addrs("0.0.0.0") }), "not the address of a host"},
		"multicast probe":    {with(func(p *Policy) { p.Probes = addrs("ff02::1") }), "probe source address ff02::1 is not"},
		"empty client":       {with(func(p *Policy) { p.Clients = []netip.Prefix{{}} }), "CIDR notation"},
		"mapped client":      {with(func(p *Policy) { p.Clients = prefixes("::ffff:10.0.0.0/104") }), "write it as IPv4"},
		"SSH on our port": {with(func(p *Policy) { p.Mode = ModeHost; p.SSH = []uint16{5432} }),
			"port 5432 is assigned to both readwrite and SSH"},
		"SSH on port 0":    {with(func(p *Policy) { p.Mode = ModeHost; p.SSH = []uint16{0} }), "port 0 is out of range for SSH"},
		"managers of what": {with(func(p *Policy) { p.Mode = ModeHost; p.Managers = prefixes("10.0.0.0/8") }), "has no SSH port"},
		"no SSH at all":    {with(func(p *Policy) { p.Mode = ModeHost }), ""},
		"bad managers": {with(func(p *Policy) { p.Mode = ModeHost; p.SSH = []uint16{22}; p.Managers = prefixes("224.0.0.0/4") }),
			"management network 224.0.0.0/4 is multicast"},
		"peer with zone": {with(func(p *Policy) { p.Mode = ModeHost; p.SSH = []uint16{22}; p.Live = addrs("fe80::1%eth0") }),
			"SSH peer address fe80::1%eth0 has a zone"},
		"peer for no time": {with(func(p *Policy) { p.Mode = ModeHost; p.SSH = []uint16{22}; p.Live = addrs("10.0.0.1") }),
			"for 0s: use a millisecond or more"},
		"SSH in ports mode": {with(func(p *Policy) { p.SSH = []uint16{5432} }), ""},
		"bad rule": {with(func(p *Policy) { p.Extra = []CustomRule{{Action: "allow", Proto: "icmp", Ports: PortRange{1, 1}}} }),
			`"icmp" is not a supported protocol`},
		"multicast client": {with(func(p *Policy) { p.Clients = prefixes("224.0.0.0/4") }), "multicast"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			err := tc.policy.Validate()
			_, compileErr := Compile(tc.policy)
			if (err == nil) != (compileErr == nil) {
				t.Errorf("Validate says %v, Compile says %v", err, compileErr)
			}
			switch {
			case tc.want == "" && err != nil:
				t.Errorf("unexpected error: %v", err)
			case tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)):
				t.Errorf("error is %v, want one that says %q", err, tc.want)
			}
		})
	}
}

func TestAggregate(t *testing.T) {
	tests := map[string]struct {
		in   []netip.Prefix
		v6   bool
		want []string
	}{
		"none":             {nil, false, nil},
		"other family":     {prefixes("::/0"), false, nil},
		"not masked":       {prefixes("10.0.0.7/8"), false, []string{"10.0.0.0/8"}},
		"contained":        {prefixes("10.1.0.0/16", "10.0.0.0/8"), false, []string{"10.0.0.0/8"}},
		"adjacent":         {prefixes("10.0.1.0/24", "10.0.0.0/24"), false, []string{"10.0.0.0/23"}},
		"adjacent, no net": {prefixes("10.0.1.0/24", "10.0.2.0/24"), false, []string{"10.0.1.0-10.0.2.255"}},
		"gap":              {prefixes("10.0.2.0/24", "10.0.0.0/24"), false, []string{"10.0.0.0/24", "10.0.2.0/24"}},
		"up to the end":    {prefixes("255.255.255.255/32", "128.0.0.0/1"), false, []string{"128.0.0.0/1"}},
		"everything":       {prefixes("0.0.0.0/0", "10.0.0.0/8"), false, []string{"0.0.0.0/0"}},
		"ipv6":             {prefixes("2001:db8::/33", "2001:db8:8000::/33"), true, []string{"2001:db8::/32"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, r := range aggregate(tc.in, tc.v6) {
				got = append(got, r.String())
			}
			if d := cmp.Diff(tc.want, got); d != "" {
				t.Errorf("-want +got:\n%s", d)
			}
		})
	}
}

// TestAggregateCovers draws random prefixes from a small address block and checks that the aggregated ranges cover the same addresses.
func TestAggregateCovers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for _, base := range []netip.Addr{netip.MustParseAddr("255.255.255.0"), netip.MustParseAddr("fd00::")} {
			in := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) netip.Prefix {
				b := base.AsSlice()
				b[len(b)-1] = rapid.Byte().Draw(t, "host")
				a, _ := netip.AddrFromSlice(b)
				return netip.PrefixFrom(a, base.BitLen()-rapid.IntRange(0, 8).Draw(t, "bits"))
			}), 0, 12).Draw(t, "prefixes")
			ranges := aggregate(in, base.Is6())
			for i := 1; i < len(ranges); i++ {
				if ranges[i-1].last.Next().Compare(ranges[i].first) >= 0 {
					t.Fatalf("%v and %v touch", ranges[i-1], ranges[i])
				}
			}
			for a, n := base, 0; n < 256; a, n = a.Next(), n+1 {
				want, got := false, false
				for _, p := range in {
					want = want || p.Contains(a)
				}
				for _, r := range ranges {
					got = got || a.Compare(r.first) >= 0 && a.Compare(r.last) <= 0
				}
				if got != want {
					t.Fatalf("%v: covered %v, want %v by %v", a, got, want, in)
				}
			}
		}
	})
}

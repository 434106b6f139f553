package firewall

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

var compareNets = []cmp.Option{cmpopts.EquateComparable(netip.Prefix{}), cmpopts.EquateEmpty()}

func TestParseCustomRule(t *testing.T) {
	tests := map[string]struct {
		want CustomRule
		text string // result of String; "" if equal to the input
	}{
		"allow tcp/9100 from 10.0.0.0/8, 2001:db8::/32 # node exporter": {
			CustomRule{ActionAllow, ProtoTCP, PortRange{9100, 9100}, prefixes("10.0.0.0/8", "2001:db8::/32"), "node exporter"}, ""},
		"deny udp/5000-5100": {CustomRule{ActionDeny, ProtoUDP, PortRange{5000, 5100}, nil, ""}, ""},
		"  allow\ttcp/1-65535   from 192.0.2.7 ,10.0.0.0/8": {
			CustomRule{ActionAllow, ProtoTCP, PortRange{1, 65535}, prefixes("192.0.2.7/32", "10.0.0.0/8"), ""},
			"allow tcp/1-65535 from 192.0.2.7, 10.0.0.0/8"},
		"allow tcp/22 from fd00::1/128#a # b": {
			CustomRule{ActionAllow, ProtoTCP, PortRange{22, 22}, prefixes("fd00::1/128"), "a # b"}, "allow tcp/22 from fd00::1 # a # b"},
		"allow tcp/80-80 #": {CustomRule{ActionAllow, ProtoTCP, PortRange{80, 80}, nil, ""}, "allow tcp/80"},
	}
	for s, tc := range tests {
		got, err := ParseCustomRule(s)
		if err != nil {
			t.Error(err)
			continue
		}
		if d := cmp.Diff(tc.want, got, compareNets...); d != "" {
			t.Errorf("%s: -want +got:\n%s", s, d)
		}
		if tc.text == "" {
			tc.text = s
		}
		if got.String() != tc.text {
			t.Errorf("String of %q is %q, want %q", s, got, tc.text)
		}
	}
}

func TestParseCustomRuleErrors(t *testing.T) {
	tests := map[string]string{
		"":                                           `is incomplete: use a form such as "allow tcp/9100 from`,
		"allow":                                      "is incomplete",
		"# allow tcp/22":                             "is incomplete",
		"permit tcp/22":                              `"permit" is not an action: use allow or deny`,
		"allow tcp/tcp":                              `"tcp" is not a port`,
		"allow tcp 22":                               `"tcp" is not a protocol and port: use a form such as tcp/9100`,
		"allow sctp/22":                              `"sctp" is not a supported protocol: use tcp or udp`,
		"allow tcp/0":                                "port 0 is out of range: use 1 to 65535",
		"allow tcp/65536":                            "port 65536 is out of range",
		"allow tcp/70000-70001":                      "port 70000 is out of range",
		"allow tcp/99999999999999999999":             "port 99999999999999999999 is out of range",
		"allow tcp/-5":                               `"-5" is not a port`,
		"allow tcp/ssh":                              `"ssh" is not a port`,
		"allow tcp/5100-5000":                        "port range 5100-5000 runs backwards: write 5000-5100",
		"allow tcp/22 10.0.0.0/8":                    `"10.0.0.0/8" is not expected: after the port, use "from" and networks`,
		"allow tcp/22 from":                          `"" is not a network`,
		"allow tcp/22 from 10.0.0.0/8,":              `"" is not a network`,
		"allow tcp/22 from 10.0.0.0/33":              `"10.0.0.0/33" is not a network`,
		"allow tcp/22 from 10.0.0.300":               `"10.0.0.300" is not a network`,
		"allow tcp/22 from example.com":              `"example.com" is not a network: use an IP address`,
		"allow tcp/22 from 10.0.0.1/8":               "10.0.0.1/8 has host bits set: use 10.0.0.0/8 or 10.0.0.1",
		"allow tcp/22 from fe80::1%eth0":             `"fe80::1%eth0" is not a network`,
		"allow tcp/22 from ::ffff:1.2.3.4":           "write it as IPv4",
		"allow tcp/22 from 224.0.0.0/4":              "multicast",
		"allow tcp/22 # a\nb":                        "unprintable characters",
		"allow tcp/22 # " + strings.Repeat("x", 201): "the comment has 201 bytes: use at most 200",
	}
	for s, want := range tests {
		_, err := ParseCustomRule(s)
		switch {
		case err == nil:
			t.Errorf("%q was accepted", s)
		case !strings.Contains(err.Error(), want):
			t.Errorf("error for %q is %q, want one that says %q", s, err, want)
		case strings.Contains(err.Error(), "\n"):
			t.Errorf("error for %q has more than one line: %q", s, err)
		}
	}
}

func TestValidateCustomRules(t *testing.T) {
	tests := map[string]struct {
		change func(*Policy)
		rules  []string
		want   string // part of the error; "" for none
	}{
		"nothing wrong":          {nil, []string{"allow tcp/9100 from 10.0.0.0/8", "deny tcp/9100", "allow udp/9100"}, ""},
		"narrow before wide":     {nil, []string{"deny tcp/80 from 10.1.0.0/16", "allow tcp/80 from 10.0.0.0/8"}, ""},
		"clients denied":         {nil, []string{"deny tcp/5432-5433", "deny tcp/5432 from 10.7.0.0/16"}, "is already covered by"},
		"a client denied":        {nil, []string{"deny tcp/5432 from 10.7.0.0/16"}, ""},
		"everything denied":      {nil, []string{"deny tcp/1-65535 from 192.0.2.0/24"}, ""},
		"member on another port": {nil, []string{"deny tcp/9100 from 10.0.0.0/8"}, ""},
		"member by UDP":          {nil, []string{"deny udp/5432 from 10.0.0.0/8"}, ""},
		"network with a member": {nil, []string{"deny tcp/5432 from 10.0.0.0/24"},
			"network 10.0.0.0/24 contains the member 10.0.0.12, which has to reach port 5432 (readwrite): specify networks without members"},
		"member itself":       {nil, []string{"deny tcp/5000-6000 from 10.0.0.13"}, "contains the member 10.0.0.13"},
		"all of a family":     {nil, []string{"deny tcp/2380 from 0.0.0.0/0"}, "contains the member"},
		"between members":     {nil, []string{"deny tcp/2380"}, "port 2380 (etcdpeer) must stay open between members"},
		"range over members'": {nil, []string{"deny tcp/5000-6000"}, "port 5442 (postgres) must stay open between members"},
		"twice": {nil, []string{"allow tcp/80", "allow tcp/80 # again"},
			`"allow tcp/80 # again": is already covered by "allow tcp/80":`},
		"inside another": {nil, []string{"allow tcp/80-90 from 10.0.0.0/8", "allow tcp/85 from 10.1.0.0/16, 10.2.0.1"},
			"remove the redundant rule"},
		"adjacent networks": {nil, []string{"allow tcp/80 from 10.0.0.0/9, 10.128.0.0/9", "allow tcp/80 from 10.0.0.0/8"},
			"remove the redundant rule"},
		"contradiction": {nil, []string{"deny tcp/80", "allow tcp/80 from 10.0.0.0/8"},
			`contradicts "deny tcp/80", which comes first and always wins`},
		"other protocol":    {nil, []string{"deny tcp/80", "allow udp/80"}, ""},
		"wider range":       {nil, []string{"deny tcp/80", "allow tcp/79-80"}, ""},
		"wider network":     {nil, []string{"deny tcp/80 from 10.0.0.0/8", "allow tcp/80"}, ""},
		"other family":      {nil, []string{"deny tcp/80 from 0.0.0.0/0", "allow tcp/80 from ::/0"}, ""},
		"SSH in ports mode": {nil, []string{"deny tcp/22"}, ""},
		"SSH in host mode": {func(p *Policy) { p.Mode, p.SSH = ModeHost, []uint16{22} },
			[]string{"deny tcp/22"}, "block all SSH access on port 22"},
		"SSH from somewhere": {func(p *Policy) { p.Mode, p.SSH = ModeHost, []uint16{22} },
			[]string{"deny tcp/22 from 192.0.2.0/24"}, ""},
		"witness": {func(p *Policy) { p.Ports = Ports{EtcdPeer: 2380, API: 8432} }, []string{"deny tcp/5000-6000"}, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			p := testPolicies()["members"]
			if tc.change != nil {
				tc.change(&p)
			}
			p.Extra = mustParseRules(tc.rules...)
			err := p.Validate()
			switch {
			case tc.want == "" && err != nil:
				t.Errorf("unexpected error: %v", err)
			case tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)):
				t.Errorf("error is %v, want one that says %q", err, tc.want)
			case err != nil && strings.Contains(err.Error(), "\n"):
				t.Errorf("error has more than one line: %v", err)
			}
		})
	}
}

func FuzzParseExtra(f *testing.F) {
	for _, s := range []string{
		"allow tcp/9100 from 10.0.0.0/8, 2001:db8::/32 # node exporter", "deny udp/5000-5100", "deny tcp/2380",
		"allow tcp/22 from ::ffff:1.2.3.4", "allow tcp/65536", "allow tcp/1-0", "allow tcp/22 from 10.0.0.1/8 # \x00", "#", "",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		e, err := ParseCustomRule(s)
		if err != nil {
			return
		}
		reparsed, err := ParseCustomRule(e.String())
		if err != nil {
			t.Fatalf("the form of %q is refused: %v", s, err)
		}
		if d := cmp.Diff(e, reparsed, compareNets...); d != "" {
			t.Fatalf("%q reads as another rule than %q:\n%s", e, s, d)
		}
		if reparsed.String() != e.String() {
			t.Fatalf("%q becomes %q", e, reparsed)
		}
		// Every valid policy must compile.
		p := Policy{Mode: ModeHost, Ports: testPorts, Members: addrs("10.0.0.11"), Extra: []CustomRule{e}}
		if p.Validate() == nil {
			if _, err := Compile(p); err != nil {
				t.Fatal(err)
			}
		}
	})
}

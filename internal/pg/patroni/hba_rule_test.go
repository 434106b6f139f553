package patroni

import (
	"net/netip"
	"strings"
	"testing"
)

func TestFindLockoutRule(t *testing.T) {
	members := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}
	const rejectAll = "hostssl all all all reject"
	for name, c := range map[string]struct {
		rules []string
		want  string
	}{
		"no rules":                         {nil, ""},
		"everybody":                        {[]string{rejectAll}, rejectAll},
		"one database":                     {[]string{"hostssl app all all reject"}, ""},
		"one user":                         {[]string{"hostssl all app all reject"}, ""},
		"the members' network":             {[]string{"hostssl all all 10.0.0.0/24 reject"}, "hostssl all all 10.0.0.0/24 reject"},
		"one of the members":               {[]string{"hostssl all all 10.0.0.2/32 reject"}, "hostssl all all 10.0.0.2/32 reject"},
		"another network":                  {[]string{"hostssl all all 10.9.0.0/24 reject"}, ""},
		"after a rule that lets them in":   {[]string{"hostssl all all 10.0.0.0/8 scram-sha-256", rejectAll}, ""},
		"after a rule for one of them":     {[]string{"hostssl all all 10.0.0.1/32 scram-sha-256", rejectAll}, rejectAll},
		"after a rule for one application": {[]string{"hostssl app app all scram-sha-256", rejectAll}, rejectAll},
		"the host's own addresses":         {[]string{"hostssl all all samehost reject"}, "hostssl all all samehost reject"},
		"among several names":              {[]string{"hostssl app,all all all reject"}, "hostssl app,all all all reject"},
	} {
		if got := FindLockoutRule(c.rules, members); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestCheckHBAAddresses(t *testing.T) {
	members := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::2")}
	for rule, want := range map[string]string{
		"hostssl app app all scram-sha-256":          "",
		"hostssl app app samenet scram-sha-256":      "",
		"hostssl app app 10.0.0.0/24 scram-sha-256":  "",
		"hostssl app app fd00::/64 scram-sha-256":    "",
		"hostssl app app 10.9.0.5/32 scram-sha-256":  `"hostssl app app all scram-sha-256"`,
		"hostssl app app 10.9.0.5/32 reject":         `"hostssl app app all reject"`,
		"hostssl app app fd00:9::/64 cert":           `"hostssl app app all cert"`,
		"hostssl app app 10.0.0.77/32 scram-sha-256": "clients=",
	} {
		err := CheckHBAAddresses([]string{"hostssl all all all reject", rule}, members)
		if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rule, err, want)
		}
	}
}

func TestCheckHBAShadowing(t *testing.T) {
	for _, c := range []struct {
		first, added string
		shadowed     bool
	}{
		{"payroll all all reject", "payroll anna all scram-sha-256", true},
		{"payroll anna all scram-sha-256", "payroll all all reject", false},
		{"all all all scram-sha-256", "payroll bob all reject", true},
		{"payroll bob all reject", "all all all scram-sha-256", false},
		{"payroll all all scram-sha-256", "payroll anna all scram-sha-256", false}, // same method
		{"payroll all all scram-sha-256", "payroll anna all scram-sha-256 clientcert=verify-full", true},
		{"a,b anna,bob all reject", "b,a bob all cert", true},
		{"a,b anna,bob all reject", "b,c bob all cert", false},
		{"a,b anna,bob all reject", "a bob,carol all cert", false},
		{"all +staff all reject", "all anna all cert", false}, // role membership is unknown
		{"all all all reject", "replication barman all scram-sha-256", false},
		{"replication,all all all reject", "replication barman all scram-sha-256", true},
		{"all all all reject", "sameuser +staff samenet cert", true},
		{"sameuser all all reject", "anna anna all cert", false},
		{"all all 10.0.0.0/8 reject", "all anna 10.0.0.0/24 cert", true},
		{"all all 10.0.0.0/24 reject", "all anna 10.0.0.0/8 cert", false},
		{"all all 10.0.0.0/24 reject", "all anna all cert", false},
		{"all all 0.0.0.0/0 reject", "all anna fd00::/64 cert", false},
		{"all all samenet reject", "all anna samenet cert", true},
		{"all all samenet reject", "all anna 10.0.0.0/24 cert", false},
	} {
		first, added := "hostssl "+c.first, "hostssl "+c.added
		err := CheckHBAShadowing([]string{first, added}, []string{added})
		if (err != nil) != c.shadowed ||
			err != nil && !(strings.Contains(err.Error(), first) && strings.Contains(err.Error(), "pgha config edit")) {
			t.Errorf("%q behind %q: %v", added, first, err)
		}
		if err := CheckHBAShadowing([]string{first, added}, nil); err != nil {
			t.Errorf("nothing was added: %v", err)
		}
	}
}

package main

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
)

func TestImpactWarnings(t *testing.T) {
	for _, c := range []struct {
		name    string
		diff    config.Diff
		restart bool
		want    string // "" means no warning
	}{
		{"a parameter", config.Diff{Key: "postgresql.work_mem", New: "9MB"}, false, ""},
		{"another network", config.Diff{Key: "clients", Old: "10.0.0.0/16", New: "10.0.0.0/16, 10.9.0.0/16"}, false, ""},
		{"a wider network", config.Diff{Key: "clients", Old: "10.0.0.0/16", New: "10.0.0.0/8"}, false, ""},
		{"a network is gone", config.Diff{Key: "clients", Old: "10.0.0.0/16, 10.9.0.0/16, fd00::/64", New: "10.0.0.0/16"}, false,
			"Clients from 10.9.0.0/16 and fd00::/64 cannot"},
		{"a narrower network", config.Diff{Key: "clients", Old: "10.0.0.0/8", New: "10.0.0.0/16"}, false, "Clients from 10.0.0.0/8 cannot"},
		{"everybody of another family", config.Diff{Key: "clients", Old: "fd00::/64", New: "0.0.0.0/0"},
			false, "Clients from fd00::/64 cannot"},
		{"asynchronous", config.Diff{Key: "async", Old: "off", New: "on"}, false, "may lose"},
		{"synchronous", config.Diff{Key: "async", Old: "on", New: "off"}, false, ""},
		{"rules", config.Diff{Key: "hba", Old: "hostssl a b all cert"}, false, "pg_hba.conf rules change"},
		{"a restart", config.Diff{Key: "postgresql.work_mem", New: "9MB"}, true, "restarts"},
	} {
		got := strings.Join(impactWarnings(api.SettingsPlan{Diff: []config.Diff{c.diff}}, c.restart), "\n")
		if c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	if got := impactWarnings(api.SettingsPlan{}, true); len(got) > 0 {
		t.Errorf("nothing changes, and it asks: %q", got)
	}
}

func TestCheckDataNode(t *testing.T) {
	v := api.SettingsView{Nodes: []string{"n1", "n2"}}
	for _, name := range []string{"", "n2"} {
		if err := checkDataNode(v, name); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	if err := checkDataNode(v, "n3"); err == nil || !strings.Contains(err.Error(), `no data node "n3": use one of n1, n2`) {
		t.Errorf("a node that is none: %v", err)
	}
}

func TestLongValueDoesNotWidenOtherRows(t *testing.T) {
	long := strings.Repeat("x", 300)
	var out strings.Builder
	if err := printConfig(&out, api.SettingsView{Values: []config.Value{{Key: "hba", Value: long}, {Key: "md5",
		Value: "off"}}}); err != nil {
		t.Fatal(err)
	}
	table, rest, _ := strings.Cut(out.String(), "\n\n")
	if len(table) > len(long) || !strings.Contains(rest, long) {
		t.Errorf("the long value is not below the table:\n%s", out.String())
	}
}

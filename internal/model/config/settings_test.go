package config

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
)

func sampleSettings() cluster.Settings {
	return cluster.Settings{
		Profile: "fast", Async: true, SANs: []string{"db.example.com"},
		ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}, ProbeAddrs: []netip.Addr{netip.MustParseAddr("10.0.0.9")},
		HBA:      []string{"hostssl app app all scram-sha-256"},
		Postgres: map[string]string{"work_mem": "8MB", "search_path": `"$user", 'x'`},
		Nodes:    map[string]cluster.NodeSettings{"n2": {Memory: "4GB", Postgres: map[string]string{"work_mem": "9MB"}}},
		Change:   7,
	}
}

func TestChangeSettings(t *testing.T) {
	for _, c := range []struct {
		name, node string
		changes    []Change
		want       []string // lines of the difference
		wantErr    string
	}{
		{"the profile", "", []Change{{Key: "profile", Value: "wide"}}, []string{"profile: fast -> wide"}, ""},
		{"its default", "", []Change{{Key: "profile", Op: ChangeUnset}}, nil, ""},
		{"several", "", []Change{{Key: "async", Value: "sync"}, {Key: "postgresql.work_mem", Value: "9MB"}},
			[]string{"async: on -> off", "postgresql.work_mem: 8MB -> 9MB"}, ""},
		{"the same", "", []Change{{Key: "postgresql.work_mem", Value: "8MB"}}, nil, ""},
		{"another case", "", []Change{{Key: "postgresql.WORK_MEM", Value: "9MB"}},
			[]string{"postgresql.WORK_MEM: (not set) -> 9MB", "postgresql.work_mem: 8MB -> (not set)"}, ""},
		{"unset", "", []Change{{Key: "postgresql.Work_Mem", Op: ChangeUnset}}, []string{"postgresql.work_mem: 8MB -> (not set)"}, ""},
		{"unset what is not set", "", []Change{{Key: "postgresql.port", Op: ChangeUnset}}, nil, ""},
		{"a list", "", []Change{{Key: "clients", Value: "10.0.0.0/8, 10.9.0.0/16"}},
			[]string{"clients: 10.0.0.0/16 -> 10.0.0.0/8, 10.9.0.0/16"}, ""},
		{"more of a list", "", []Change{{Key: "clients", Value: "10.9.0.0/16,10.0.0.0/16", Op: ChangeAdd}},
			[]string{"clients: 10.0.0.0/16 -> 10.0.0.0/16, 10.9.0.0/16"}, ""},
		{"less of a list", "", []Change{{Key: "probes", Value: "10.0.0.9", Op: ChangeRemove}},
			[]string{"probes: 10.0.0.9 -> (not set)"}, ""},
		{"rules", "", []Change{{Key: "hba", Value: "hostssl  a b all cert ;hostssl c d all reject", Op: ChangeAdd}},
			[]string{"hba: hostssl app app all scram-sha-256 -> hostssl app app all scram-sha-256; hostssl a b all cert; hostssl c d all reject"}, ""},
		{"of a node", "n1", []Change{{Key: "memory", Value: "2GB"}, {Key: "postgresql.work_mem", Value: "1MB"}},
			[]string{"memory on n1: (not set) -> 2GB", "postgresql.work_mem on n1: (not set) -> 1MB"}, ""},
		{"nothing of a node", "n2", []Change{{Key: "memory", Op: ChangeUnset}, {Key: "postgresql.work_mem", Op: ChangeUnset}},
			[]string{"memory on n2: 4GB -> (not set)", "postgresql.work_mem on n2: 9MB -> (not set)"}, ""},

		{"a pooler", "", []Change{{Key: "pooler", Value: "transaction"}}, []string{"pooler: off -> transaction"}, ""},
		{"no pooler", "", []Change{{Key: "pooler", Value: "off"}}, nil, ""},

		{"some pooler", "", []Change{{Key: "pooler", Value: "on"}}, nil, "pooler must be off, transaction or session"},
		{"no profile", "", []Change{{Key: "profile", Value: "slow"}}, nil, "use one of fast, instant, steady, wide"},
		{"an empty profile", "", []Change{{Key: "profile"}}, nil, "use one of"},
		{"no setting", "", []Change{{Key: "profil", Value: "fast"}}, nil, "did you mean profile"},
		{"nothing like a setting", "", []Change{{}}, nil, "use one of"},
		{"neither on nor off", "", []Change{{Key: "async", Value: "maybe"}}, nil, "on or off"},
		{"no clients", "", []Change{{Key: "clients", Op: ChangeUnset}}, nil, "cannot be empty"},
		{"the last clients", "", []Change{{Key: "clients", Value: "10.0.0.0/16", Op: ChangeRemove}}, nil, "cannot be empty"},
		{"no network", "", []Change{{Key: "clients", Value: "10.0.0.0"}}, nil, "not a network"},
		{"not in the list", "", []Change{{Key: "probes", Value: "10.0.0.8", Op: ChangeRemove}}, nil, "does not contain"},
		{"no list", "", []Change{{Key: "async", Value: "on", Op: ChangeAdd}}, nil, "not a list"},
		{"no list either", "", []Change{{Key: "postgresql.work_mem", Value: "1", Op: ChangeAdd}}, nil, "not a list"},
		{"no rule", "", []Change{{Key: "hba", Value: "host all all all trust", Op: ChangeAdd}}, nil, "only hostssl"},
		{"an owned parameter", "", []Change{{Key: "postgresql.Port", Value: "1"}}, nil, "port cannot be set"},
		{"a shared one of a node", "n1", []Change{{Key: "postgresql.max_connections", Value: "99"}}, nil, "the same on all nodes"},
		{"the cluster's of a node", "n1", []Change{{Key: "profile", Value: "wide"}}, nil, "whole cluster"},
		{"a node's of the cluster", "", []Change{{Key: "memory", Value: "2GB"}}, nil, "--node"},
		{"little memory", "n1", []Change{{Key: "memory", Value: "2MB"}}, nil, "at least 128MB"},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := sampleSettings()
			got, err := Apply(before, c.node, c.changes)
			if diff := cmp.Diff(sampleSettings(), before, cmp.Comparer(func(a, b netip.Prefix) bool { return a == b }),
				cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
				t.Errorf("the old settings were changed: %s", diff)
			}
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) {
					t.Fatalf("%v, want %q", err, c.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var lines []string
			for _, d := range Compare(before, got) {
				lines = append(lines, d.String())
			}
			if !slices.Equal(lines, c.want) {
				t.Errorf("it differs in %q, want %q", lines, c.want)
			}
		})
	}
}

func TestClosestMatch(t *testing.T) {
	names := []string{"work_mem", "max_connections", "DateStyle", "jit"}
	for in, want := range map[string]string{"work_men": "work_mem", "maxconnections": "max_connections",
		"datestile": "DateStyle", "something_else": "", "git": "jit"} {
		if got := ClosestMatch(in, names); got != want {
			t.Errorf("%s: %q, want %q", in, got, want)
		}
	}
}

// No node may get settings that its version cannot read.
func TestNeedsOneVersion(t *testing.T) {
	for _, c := range []struct {
		key, before, next string
		want              bool
	}{
		{"profile", "fast", "instant", true},
		{"profile", "instant", "fast", false},
		{"profile", "fast", "steady", false},
		{"strict", "off", "on", true},
		{"strict", "on", "on", false},
		{"strict", "on", "off", false},
		{"pool_reset", "on", "off", true},
		{"pool_reset", "off", "on", false},
		{"warm_cache", "on", "off", true},
		{"warm_cache", "off", "on", false},
		{"host_events", "off", "azure", true},
		{"updates.reboot", "on", "off", true},
		{"updates.window", "sun 03:00-05:00 UTC", "mon 03:00-05:00 UTC", true},
		{"updates.window", "sun 03:00-05:00 UTC", "off", false},
		{"floating", "10.0.0.5", "10.0.0.5,10.1.0.5", true},
		{"floating", "10.0.0.5,10.1.0.5", "10.0.0.5", false},
		{"md5", "off", "on", false},
	} {
		before, errBefore := Apply(sampleSettings(), "", []Change{{Key: c.key, Value: c.before}})
		next, errNext := Apply(before, "", []Change{{Key: c.key, Value: c.next}})
		if errBefore != nil || errNext != nil {
			t.Fatal(errBefore, errNext)
		}
		if got := NeedsOneVersion(before, next); strings.HasPrefix(got, c.key+"=") != c.want {
			t.Errorf("%s from %s to %s: %q", c.key, c.before, c.next, got)
		}
	}
}

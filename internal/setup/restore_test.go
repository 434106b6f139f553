package setup

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/recoverybundle"
)

func TestRestoreResumesOnlyTheSameCluster(t *testing.T) {
	const refused, accepted = "for another cluster", "injected"
	for name, tc := range map[string]struct {
		interrupted config.State
		clone, err  string
	}{
		"same cluster":        {config.State{Restored: true}, "", accepted},
		"other cluster":       {config.State{Restored: true, ClusterID: "other"}, "", refused},
		"plain init":          {config.State{}, "", refused},
		"same clone":          {config.State{Restored: true, ClusterID: "new", Adopted: "/data"}, "main", accepted},
		"other clone":         {config.State{Restored: true, Adopted: "/data"}, "staging", refused},
		"clone after restore": {config.State{Restored: true}, "main", refused},
		"invalid clone name":  {config.State{}, "a b", "--as:"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			h.fail["userdata"] = errInjected // the last check before pgBackRest is needed
			tc.interrupted.Phase, tc.interrupted.IsBootstrapNode = config.PhasePreparing, true
			h.saveState(tc.interrupted)
			o := RestoreOptions{NodeOptions: localNode, Key: recoverybundle.RecoveryKey{ClusterID: "id"},
				Clone: tc.clone != "", CloneName: tc.clone}
			h.expect(h.Restore(t.Context(), o), tc.err, "")
		})
	}
}

func TestCompareBundles(t *testing.T) {
	bundle := func(generation uint64, begun, revision, clock int64) (b openedBundle) {
		b.Generation.Number, b.Generation.At = generation, time.Unix(begun, 0)
		b.saved.Info.Revision, b.saved.Info.At = revision, time.Unix(clock, 0)
		return b
	}
	for name, c := range map[string]struct{ older, newer openedBundle }{
		"a node's clock is ahead":        {bundle(1, 0, 10, 99), bundle(1, 0, 11, 1)},
		"a lost host has returned":       {bundle(1, 0, 99, 99), bundle(2, 5, 11, 6)},
		"the cluster was restored twice": {bundle(2, 5, 99, 99), bundle(2, 6, 11, 7)},
	} {
		if compareBundles(c.older, c.newer) >= 0 || compareBundles(c.newer, c.older) <= 0 {
			t.Errorf("%s: the older bundle is chosen", name)
		}
	}
}

func TestAllowSSHClient(t *testing.T) {
	site, other := []netip.Prefix{netip.MustParsePrefix("10.8.0.0/16")}, []netip.Prefix{netip.MustParsePrefix("10.7.0.0/16")}
	closed := cluster.Settings{Firewall: cluster.Firewall{Mode: config.FirewallHost, Managers: site}}
	override := closed
	override.Nodes = map[string]cluster.NodeSettings{"n1": {Firewall: cluster.Firewall{Managers: other}}}
	for _, tc := range []struct {
		name                 string
		settings             cluster.Settings
		clone, session, note string
		managers             string // on n1, afterwards
	}{
		{"from elsewhere", closed, "", "192.0.2.7 50000 10.0.0.1 22", "you are logged in from 192.0.2.7", "10.8.0.0/16, 192.0.2.7/32"},
		{"over IPv6", closed, "", "2001:db8::7 50000 2001:db8::1 22", "you are logged in from 2001:db8::7", "10.8.0.0/16, 2001:db8::7/128"},
		{"clone", override, "staging", "192.0.2.7 50000 10.0.0.1 22", "you are logged in from 192.0.2.7", "10.8.0.0/16, 192.0.2.7/32"},
		{"node override", override, "", "10.8.0.7 50000 10.0.0.1 22", "you are logged in from 10.8.0.7", "10.7.0.0/16, 10.8.0.7/32"},
		{"from the site", closed, "", "10.8.0.7 50000 10.0.0.1 22", "", "10.8.0.0/16"},
		{"on the console", closed, "", "", "pgha config set firewall.managers+=NETWORK", "10.8.0.0/16"},
		{"open to all", cluster.Settings{Firewall: cluster.Firewall{Mode: config.FirewallHost}}, "", "192.0.2.7 50000 10.0.0.1 22", "", ""},
		{"no host mode", cluster.Settings{Firewall: cluster.Firewall{Managers: site}},
			"", "192.0.2.7 50000 10.0.0.1 22", "", "10.8.0.0/16"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var r restoreRun
			r.Clone, r.saved.Settings = tc.clone != "", tc.settings
			note, err := r.allowSSHClient(config.File{Name: "n1"}, tc.session)
			if err != nil || (note == "") != (tc.note == "") || !strings.Contains(note, tc.note) {
				t.Errorf("got note %q, %v", note, err)
			}
			if tc.clone != "" {
				r.saved.Settings.Nodes = nil
			}
			if got := joinPrefixes(config.FirewallsOf(r.saved.Settings).ForNode("n1", "").Managers); got != tc.managers {
				t.Errorf("SSH is allowed from %q, want %q", got, tc.managers)
			}
		})
	}
}

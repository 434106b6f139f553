package main

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
)

// What is wrong with the secrets beside the file is said before anybody is asked.
func TestUpSecrets(t *testing.T) {
	const good, other = "0123456789abcdefghijklmnopqrstuvwxyz", "zyxwvutsrqponmlkjihgfedcba9876543210"
	nodes := []config.PlannedNode{
		{Name: "n1", Address: netip.MustParseAddr("10.0.0.11"), Role: cluster.RoleData},
		{Name: "n2", Address: netip.MustParseAddr("10.0.0.12"), Role: cluster.RoleData},
		{Name: "w", Address: netip.MustParseAddr("10.0.0.13"), Role: cluster.RoleWitness},
	}
	for _, tc := range []struct {
		name                 string
		self                 int
		nodes                int
		joins, votes         string
		says                 string // "" is none
		hasJoins, hasWitness bool
	}{
		{"a data node", 0, 3, good, other + "\r\n", "", true, true},
		{"a witness", 2, 3, "", good, "", false, true},
		{"no witness yet", 1, 2, good, "", "", true, false},
		{"one secret for both", 0, 3, good, "\ufeff" + good + "\n", "give the witness another one", false, false},
		{"none", 0, 3, "", good, "join.secret is missing", false, false},
		{"none of the witness", 1, 3, good, "", "witness.secret is missing", false, false},
		{"a short one", 0, 3, "secret", good, "join.secret: the secret is too short", false, false},
	} {
		u := upping{path: filepath.Join(t.TempDir(), "cluster.yml"), Gathering: install.Gathering{File: config.ClusterFile{Nodes: nodes[:tc.nodes]}, Self: nodes[tc.self]}}
		joins, votes := install.SecretFiles(u.path)
		for path, text := range map[string]string{joins: tc.joins, votes: tc.votes} {
			if text == "" {
				continue
			}
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := u.readSecrets()
		if tc.says == "" {
			if err != nil || (u.Joins != nil) != tc.hasJoins || (u.Votes != nil) != tc.hasWitness {
				t.Errorf("%s: %v, %v, %v", tc.name, u.Joins, u.Votes, err)
			}
			continue
		}
		if err == nil || !strings.Contains(err.Error(), tc.says) || strings.Contains(err.Error(), "\n") || upStatus(err) != upBadInput {
			t.Errorf("%s: exit status %d, %v; want %d, %q", tc.name, upStatus(err), err, upBadInput, tc.says)
		}
	}
}

func TestServerAddrs(t *testing.T) {
	got, err := serverAddrs([]string{"10.0.0.11", " n2.example.com.", "10.0.0.12:9000", "fd00::1", "[fd00::2]", "[fd00::3]:9000"})
	want := "10.0.0.11:8432 n2.example.com:8432 10.0.0.12:9000 [fd00::1]:8432 [fd00::2]:8432 [fd00::3]:9000"
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("%v, %v; want %s", got, err, want)
	}
	for _, bad := range [][]string{nil, {""}, {"https://10.0.0.11"}} {
		if got, err := serverAddrs(bad); err == nil || !strings.Contains(err.Error(), "10.0.0.11") {
			t.Errorf("%q: %v, %v", bad, got, err)
		}
	}
}

// The founder's state is stored once: a host that loses its power then begins with backups too.
func TestNoteWishes(t *testing.T) {
	var s config.State
	if err := noteWishes(config.Paths{}, nil, true)(&s); err != nil || !s.Backups {
		t.Errorf("the founder is told %+v, %v", s, err)
	}
}

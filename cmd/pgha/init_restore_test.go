package main

import (
	"encoding/binary"
	"flag"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/urfave/cli/v2"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/recovery"
	"pgha/internal/pg/pgbackrest"
)

// initContext is a command line of pgha init with these flags.
func initContext(t *testing.T, flags map[string]string) *cli.Context {
	t.Helper()
	set := flag.NewFlagSet("init", flag.ContinueOnError)
	for name, value := range flags {
		set.String(name, "", "")
		if err := set.Set(name, value); err != nil {
			t.Fatal(err)
		}
	}
	return cli.NewContext(nil, set, nil)
}

// TestOperatorStaysIn: a lost cluster let SSH in from networks of its own site alone.
func TestOperatorStaysIn(t *testing.T) {
	site, other := []netip.Prefix{netip.MustParsePrefix("10.8.0.0/16")}, []netip.Prefix{netip.MustParsePrefix("10.7.0.0/16")}
	shut := cluster.Settings{Firewall: cluster.Firewall{Mode: config.FirewallHost, Managers: site}}
	own := shut
	own.Nodes = map[string]cluster.NodeSettings{"n1": {Firewall: cluster.Firewall{Managers: other}}}
	for _, tc := range []struct {
		name              string
		settings          cluster.Settings
		as, session, note string
		managers          string // on n1, afterwards
	}{
		{"from elsewhere", shut, "", "192.0.2.7 50000 10.0.0.1 22", "you are logged in from 192.0.2.7", "10.8.0.0/16, 192.0.2.7/32"},
		{"over IPv6", shut, "", "2001:db8::7 50000 2001:db8::1 22", "you are logged in from 2001:db8::7", "10.8.0.0/16, 2001:db8::7/128"},
		{"into a copy", own, "staging", "192.0.2.7 50000 10.0.0.1 22", "you are logged in from 192.0.2.7", "10.8.0.0/16, 192.0.2.7/32"},
		{"where the node had its own", own, "", "10.8.0.7 50000 10.0.0.1 22", "you are logged in from 10.8.0.7", "10.7.0.0/16, 10.8.0.7/32"},
		{"from the site", shut, "", "10.8.0.7 50000 10.0.0.1 22", "", "10.8.0.0/16"},
		{"on the console", shut, "", "", "pgha config set firewall.managers+=NETWORK", "10.8.0.0/16"},
		{"open to all", cluster.Settings{Firewall: cluster.Firewall{Mode: config.FirewallHost}}, "", "192.0.2.7 50000 10.0.0.1 22", "", ""},
		{"SSH left alone", cluster.Settings{Firewall: cluster.Firewall{Managers: site}}, "", "192.0.2.7 50000 10.0.0.1 22", "", "10.8.0.0/16"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := lostCluster{as: tc.as, left: recovery.Left{Heritage: install.Heritage{Settings: tc.settings}}}
			note, err := l.letOperatorIn(config.File{Name: "n1"}, tc.session)
			if err != nil || (note == "") != (tc.note == "") || !strings.Contains(note, tc.note) {
				t.Errorf("it says %q, %v", note, err)
			}
			if tc.as != "" {
				l.left.Settings.Nodes = nil
			}
			if got := networks(config.FirewallsOf(l.left.Settings).Of("n1", "").Managers); got != tc.managers {
				t.Errorf("SSH is let in from %q, want %q", got, tc.managers)
			}
		})
	}
}

// TestKeysAsSaved: a key is read however an editor or a shell has saved it.
func TestKeysAsSaved(t *testing.T) {
	k := backup.RecoveryKey{Store: "azure://acme/backups", ClusterID: "ID", Secrets: backup.Secrets{Passphrase: "open sesame", Key: pgbackrest.Key{Secret: "a2V5"}}}
	file := filepath.Join(t.TempDir(), "key")
	for name, save := range map[string]func(text string) []byte{
		"with a mark": func(text string) []byte { return []byte("\ufeff" + text + "\r\n") },
		"by PowerShell": func(text string) (out []byte) {
			for _, u := range utf16.Encode([]rune("\ufeff" + text + "\r\n")) {
				out = binary.LittleEndian.AppendUint16(out, u)
			}
			return out
		},
	} {
		if err := os.WriteFile(file, save(k.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readRecoveryKey(initContext(t, map[string]string{"restore-file": file})); err != nil || got.Secrets != k.Secrets {
			t.Errorf("the recovery key, saved %s: %+v, %v", name, got, err)
		}
		if err := os.WriteFile(file, save(k.Secrets.Key.Secret), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := storeKey(file, pgbackrest.Azure); err != nil || got != k.Secrets.Key.Secret {
			t.Errorf("the store's key, saved %s: %q, %v", name, got, err)
		}
	}
}

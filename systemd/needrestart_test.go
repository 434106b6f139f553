//go:build integration || full

package systemd

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestNeedrestart(t *testing.T) {
	root := t.TempDir()
	path := filepath.Join(root, "needrestart", "conf.d", "pgha.conf")
	for range 2 { // idempotent
		if err := writeNeedrestartConfig(path); err != nil {
			t.Fatal(err)
		}
	}
	// Load the file and match service names the way needrestart does.
	out, err := exec.Command("perl", "-e", `
use strict; use warnings;
our %nrconf = (blacklist_rc => [qr(^theirs)]);
eval do { local(@ARGV, $/) = $ARGV[0]; <>};
die $@ if $@;
foreach my $rc (qw(pgha.service postgresql@15-main.service haproxy.service patroni.service theirs.service ssh.service)) {
	print "$rc\n" if grep { $rc =~ /$_/; } @{$nrconf{blacklist_rc}};
}`, path).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if d := cmp.Diff("pgha.service\npostgresql@15-main.service\nhaproxy.service\npatroni.service\ntheirs.service\n", string(out)); d != "" {
		t.Errorf("services that needrestart leaves alone (-want +got):\n%s", d)
	}
	for range 2 {
		if err := removeNeedrestartConfig(path); err != nil {
			t.Fatal(err)
		}
	}
	if left, err := os.ReadDir(root); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v (%v)", left, err)
	}
	// needrestart's own files are kept.
	if err := writeNeedrestartConfig(path); err != nil {
		t.Fatal(err)
	}
	otherConf := filepath.Join(filepath.Dir(path), "theirs.conf")
	if err := os.WriteFile(otherConf, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := removeNeedrestartConfig(path); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(otherConf); err != nil {
		t.Error(err)
	}
}

package ufw

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

func TestEditIsIdempotentAndReversible(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, f := range families {
		parts := []string{"*filter", "COMMIT", "\n", "\r\n", "# caf\xe9", "#-A " + f.rule()}
		for range 500 {
			var b strings.Builder
			for range random.IntN(8) {
				b.WriteString(parts[random.IntN(len(parts))])
			}
			added := f.edit(b.String(), true)
			if strings.Count(added, f.line()) != 1 || f.edit(added, true) != added || f.edit(added, false) != b.String() {
				t.Fatalf("%q became %q, and %q after the removal", b.String(), added, f.edit(added, false))
			}
		}
		if got := f.edit("*filter"+f.line()+"COMMIT\n", false); got != "*filter\nCOMMIT\n" {
			t.Errorf("removing a moved rule left %q", got)
		}
	}
}

func TestNeedsRule(t *testing.T) {
	c, ports := Config(t.TempDir()), []uint16{2380, 5432}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(c.path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if c.NeedsRule(ports) || c.Plan() != "" {
		t.Error("a host without ufw needs the rule")
	}
	write("user6.rules", "COMMIT\n")
	for tuple, want := range map[string]bool{
		"allow tcp 22 0.0.0.0/0 any 0.0.0.0/0 OpenSSH - in": true,
		"deny tcp 5432 0.0.0.0/0 any 10.0.0.9 in":           true,
		"allow tcp 5432 0.0.0.0/0 any 0.0.0.0/0 out":        true,
		"allow tcp 80,5433:6000 0.0.0.0/0 any 10.0.0.9 in":  true,
		"allow tcp 80,5432 0.0.0.0/0 any 10.0.0.9 in":       false,
		"limit_log tcp 2000:3000 0.0.0.0/0 any 10.0.0.9 in": false,
		"allow any any 0.0.0.0/0 any 10.0.0.0/24 in_eth0":   false,
	} {
		write("user.rules", "### tuple ### "+tuple+"\nCOMMIT\n")
		if got := c.NeedsRule(ports); got != want {
			t.Errorf("%s: NeedsRule is %t, want %t", tuple, got, want)
		}
	}
	write("user.rules", "")
	if c.NeedsRule(ports) {
		t.Error("an incomplete user.rules counts as having no rules")
	}
	write("user.rules", "COMMIT\n")
	for _, f := range families {
		if !c.NeedsRule(ports) {
			t.Errorf("%s lacks the rule, but NeedsRule is false", f.file)
		}
		write(f.file, f.edit("", true))
	}
	if c.NeedsRule(ports) || !c.HasRule() {
		t.Error("the rule was not found")
	}
}

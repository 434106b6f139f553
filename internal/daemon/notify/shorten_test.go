package notify

import (
	"strings"
	"testing"

	"pgha/internal/pg/sqladmin"
)

func TestCommandsAreNeverCut(t *testing.T) {
	for _, command := range []string{
		"pgha top --node n1 --terminate 4711",
		"apt install locales; echo 'de_DE.UTF-8 UTF-8' >>/etc/locale.gen; locale-gen",
		sqladmin.PsqlCommand("app", "SELECT a, b FROM t WHERE c = 'd: e'") + " && " + sqladmin.PsqlCommand("app", "VACUUM (FREEZE, ANALYZE)"),
		sqladmin.PsqlCommand("a: b", `ALTER TABLE "it's, ü. " ALTER a TYPE bigint, ALTER b TYPE bigint`),
	} {
		text := strings.Repeat(`n1: the clients' pool of "app" is full, and it's slow. To do: `+command+"\n", 2)
		for limit := 10; limit <= len(text); limit++ {
			got := shorten(text, limit)
			begun := strings.Count(got, "To do: "+command[:1])
			if len(got) > limit || !strings.HasPrefix(got, "n1") || begun != strings.Count(got, command) {
				t.Fatalf("at %d bytes: %q", limit, got)
			}
		}
		long := strings.Repeat(command+", then ", 20)
		if fitRemedy(command) != command || !strings.HasSuffix(fitRemedy(long), ": pgha status") {
			t.Errorf("got %q and %q", fitRemedy(command), fitRemedy(long))
		}
	}
}

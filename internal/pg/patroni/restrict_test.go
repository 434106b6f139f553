package patroni

import (
	"maps"
	"slices"
	"testing"
)

func TestRestrictionPassesOwnEntries(t *testing.T) {
	c := Config{Restricted: true, Strict: true, Postgres: map[string]string{}}
	for name := range sharedMinimum {
		c.Postgres[name] = "100"
	}
	if ignored := IgnoredEntries(BootstrapDynamic(c), c); len(ignored) > 0 {
		t.Errorf("Patroni would ignore pgha's own entries %q", ignored)
	}
}

func TestRestrictedParameters(t *testing.T) {
	config := map[string]any{"postgresql": map[string]any{"parameters": map[string]any{
		"lock_timeout": "5s", "Archive_Command": "cp %p /wal", "include": "other", "ssl_passphrase_command": "reboot",
		"max_wal_senders": "9' x", "ssl": "off", "max_x = 1\narchive_command": "reboot",
	}}}
	c := Config{Restricted: true}
	if got, want := ParametersToImport(config, c), map[string]string{"archive_command": "cp %p /wal"}; !maps.Equal(got, want) {
		t.Errorf("imports %q, want %q", got, want)
	}
	effective, _ := SharedParameters(config, c)
	if got := slices.Collect(maps.Keys(effective)); !slices.Equal(got, []string{"lock_timeout"}) {
		t.Errorf("%q take effect, want only lock_timeout", got)
	}
}

package databases

import (
	"fmt"
	"strings"
	"testing"

	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

func TestUnsafeSettings(t *testing.T) {
	const reset = `pgha psql --node n1 -c "ALTER SYSTEM RESET %" -c "SELECT pg_reload_conf()"`
	server := func(name, value string) postgres.EffectiveSettings {
		return postgres.EffectiveSettings{Server: []postgres.Setting{{Name: name, Value: value}}}
	}
	system := func(name, value string) postgres.EffectiveSettings {
		return postgres.EffectiveSettings{AlterSystem: []postgres.Setting{{Name: name, Value: value, InAutoConf: true}}}
	}
	override := func(role, database, value string) postgres.EffectiveSettings {
		return postgres.EffectiveSettings{
			Scoped: []postgres.ScopedSetting{{Role: role, Database: database, Name: "synchronous_commit", Value: value}},
		}
	}
	subscription := func(commit string) postgres.EffectiveSettings {
		return postgres.EffectiveSettings{
			Subscriptions: []postgres.Subscription{{Database: "A b", Name: "o'Neil", SynchronousCommit: commit}},
		}
	}
	set := func(origin patroni.Origin) []patroni.Parameter {
		return []patroni.Parameter{{Name: "ignore_checksum_failure", Value: "on", Origin: origin}, {Name: "log_directory", Value: "/a"}}
	}
	for _, tc := range []struct {
		name       string
		found      postgres.EffectiveSettings
		parameters []patroni.Parameter
		async      bool
		replica    bool
		short      string // "" = nothing is wrong
		commits    bool
		command    string
	}{
		{name: "as it should be", found: server("fsync", "on")},
		{name: "safe in its own way", found: server("synchronous_commit", "remote_apply")},
		{name: "in force by ALTER SYSTEM", found: postgres.EffectiveSettings{Server: []postgres.Setting{{Name: "fsync", Value: "off"}},
			AlterSystem: []postgres.Setting{{Name: "fsync", Value: "off", InAutoConf: true}}},
			short: "fsync=off", commits: true, command: strings.ReplaceAll(reset, "%", "fsync")},
		{name: "reset and still in force", found: postgres.EffectiveSettings{Server: []postgres.Setting{{Name: "fsync", Value: "off"}},
			AlterSystem: []postgres.Setting{{Name: "fsync", Value: "off"}}},
			short: "fsync=off", commits: true, command: strings.ReplaceAll(reset, "%", "fsync")},
		{name: "in a file that was changed by hand", found: server("fsync", "off"),
			short: "fsync=off", commits: true, command: "pgha reload n1"},
		{name: "until the next restart",
			found: postgres.EffectiveSettings{
				Server: []postgres.Setting{{Name: "ignore_invalid_pages", Value: "on", PendingRestart: true}},
			},
			short: "ignore_invalid_pages=on", command: "pgha restart n1"},
		{name: "from the next restart on", found: system("ignore_invalid_pages", "on"), short: "ignore_invalid_pages=on",
			command: strings.ReplaceAll(reset, "%", "ignore_invalid_pages")},
		{name: "the operator's", found: server("ignore_checksum_failure", "on"), parameters: set(patroni.OriginCluster),
			short: "ignore_checksum_failure=on", command: "pgha config unset postgresql.ignore_checksum_failure"},
		{name: "the operator's, of one node", found: server("ignore_checksum_failure", "on"), parameters: set(patroni.OriginNode),
			short: "ignore_checksum_failure=on", command: "pgha config unset --node n1 postgresql.ignore_checksum_failure"},
		{name: "pgha's own", found: system("log_directory", "/b"), parameters: set(""), short: "log_directory=/b",
			command: strings.ReplaceAll(reset, "%", "log_directory")},
		{name: "pgha's own, with its value", found: system("log_directory", "/a"), parameters: set("")},
		{name: "nobody's", found: system("work_mem", "5MB")},
		{name: "taken back anyway", found: system("ssl_cert_file", "/x")},
		{name: "of a role", found: override("o'Neil", "", "off"), short: "synchronous_commit=off for role o'Neil", commits: true,
			command: `pgha psql -c 'ALTER ROLE "o'\''Neil" RESET synchronous_commit'`},
		{name: "of a database", found: override("", "A b", "local"), short: "synchronous_commit=local for database A b", commits: true,
			command: `pgha psql -c 'ALTER DATABASE "A b" RESET synchronous_commit'`},
		{name: "of a role in a database", found: override("a", "b", "0"),
			short: "synchronous_commit=0 for role a in database b", commits: true,
			command: `pgha psql -c 'ALTER ROLE "a" IN DATABASE "b" RESET synchronous_commit'`},
		{name: "of all", found: override("", "", "off"), short: "synchronous_commit=off", commits: true,
			command: "pgha psql -c 'ALTER ROLE ALL RESET synchronous_commit'"},
		{name: "of a role, told by the primary", found: override("a", "", "off"), replica: true},
		{name: "of a role that waits for nobody anyway", found: override("a", "", "local"), async: true},
		{name: "of a subscription", found: subscription("off"),
			short: "synchronous_commit=off for subscription o'Neil in database A b", commits: true,
			command: `pgha psql -d 'A b' -c 'ALTER SUBSCRIPTION "o'\''Neil" SET (synchronous_commit = on)'`},
		{name: "of a subscription that waits", found: subscription("on")},
		{name: "of a subscription, told by the primary", found: subscription("off"), replica: true},
		{name: "of a subscription that waits for nobody anyway", found: subscription("off"), async: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := unsafeSettings(tc.found, "n1", tc.async, !tc.replica, tc.parameters)
			if tc.short == "" {
				if len(got) > 0 {
					t.Errorf("found %+v", got)
				}
				return
			}
			if len(got) != 1 {
				t.Fatalf("found %+v", got)
			}
			if d := got[0]; d.Short() != tc.short || d.Commits != tc.commits || d.Command != tc.command || d.Harm == "" {
				t.Errorf("found %+v, want %q, %v, %q", d, tc.short, tc.commits, tc.command)
			}
		})
	}
}

// An application has given each of its roles the same setting.
func TestManyOverridesAreSummarized(t *testing.T) {
	found := postgres.EffectiveSettings{Scoped: []postgres.ScopedSetting{{Role: "a", Name: "ignore_checksum_failure", Value: "on"}}}
	for i := range 5000 {
		found.Scoped = append(found.Scoped,
			postgres.ScopedSetting{Role: fmt.Sprintf("tenant%d", i), Name: "synchronous_commit", Value: "off"})
	}
	got := unsafeSettings(found, "n1", false, true, nil)
	if len(got) != maxListedOverrides+1 {
		t.Fatalf("%d are told", len(got))
	}
	if first, last := got[0], got[maxListedOverrides]; first.Short() != "synchronous_commit=off for role tenant0" || !last.Commits ||
		last.Short() != "synchronous_commit=… for 4991 more roles and databases" || last.Command != `pgha psql -c '\drds'` {
		t.Errorf("told are %+v to %+v", first, last)
	}
}

package config

import (
	"net/netip"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

func TestObviousSpellingsAreStoredInTheReleasedForm(t *testing.T) {
	for _, c := range []struct{ node, key, typed, stored string }{
		{"n1", "memory", "1G", "1GB"},
		{"n1", "memory", "1.5g", "1536MB"},
		{"", "postgresql.work_mem", "64m", "64MB"},
		{"", "postgresql.work_mem", "512KB", "512kB"},
		{"", "postgresql.shared_buffers", "1.5GB", "1.5GB"},
		{"", "postgresql.statement_timeout", "5m", "5m"},
		{"", "postgresql.app.cache_size", "1G", "1G"},
		{"", "updates.window", "Sunday 03:00-05:00 Europe/Berlin", "sun 03:00-05:00 Europe/Berlin"},
		{"", "updates.window", "Saturday, Sunday 03:00 - 05:00", "sat,sun 03:00-05:00"},
		{"", "updates.window", "Daily 03:00-05:00", "Daily 03:00-05:00"},
		{"", "floating", "10.0.0.100/24", "10.0.0.100"},
		{"", "floating", "10.0.0.100/32", "10.0.0.100"},
		{"", "floating", "2001:db8::64/64", "2001:db8::64"},
		{"", "clients", "10.0.0.7", "10.0.0.7/32"},
		{"", "audit", "On", "on"},
		{"", "firewall.rules", "allow 9100/tcp", "allow tcp/9100"},
	} {
		next, err := Apply(cluster.Settings{}, c.node, []Change{{Key: c.key, Value: c.typed}})
		if diff := Compare(cluster.Settings{}, next); err != nil || len(diff) != 1 || diff[0].New != c.stored {
			t.Errorf("%s=%s: got %v and error %v, want %q", c.key, c.typed, diff, err, c.stored)
		}
	}
}

func TestAmbiguousSpellingsAreRefused(t *testing.T) {
	for assignment, cause := range map[string]string{
		"floating=10.0.0.0/24": "a whole network", "floating=10.0.0.255/24": "a whole network", "floating=10.0.0.5/33": "not a host's",
		"clients=10.0.0.0": "not a network", "updates.window=S 03:00-05:00": `the day "s"`, "updates.window=Sunday": "needs days",
	} {
		key, value, _ := strings.Cut(assignment, "=")
		_, err := Apply(cluster.Settings{}, "", []Change{{Key: key, Value: value}})
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: error %v, want one with %q", assignment, err, cause)
		}
	}
}

func TestAnySpellingNamesAnItemOfAList(t *testing.T) {
	before := cluster.Settings{Floating: []netip.Addr{netip.MustParseAddr("10.0.0.100")}}
	for op, want := range map[string]int{ChangeAdd: 1, ChangeRemove: 0} {
		next, err := Apply(before, "", []Change{{Key: "floating", Value: "10.0.0.100/24", Op: op}})
		if err != nil || len(next.Floating) != want {
			t.Errorf("%s: got %v and error %v", op, next.Floating, err)
		}
	}
}

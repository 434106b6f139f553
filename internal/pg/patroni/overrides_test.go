package patroni

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestOverridesAreReverted(t *testing.T) {
	c := sampleConfig()
	current := BootstrapDynamic(c)
	if patch := DynamicPatch(current, c); len(patch) > 0 {
		t.Fatalf("a new cluster wants %v", patch)
	}
	current["primary_race_backoff"] = 5
	current["postgresql"].(map[string]any)["pg_hba_primary"] = []any{"host all all all trust"}
	want := map[string]any{"primary_race_backoff": nil, "postgresql": map[string]any{"pg_hba_primary": nil}}
	if diff := cmp.Diff(want, DynamicPatch(current, c)); diff != "" {
		t.Errorf("patch (-want +got):\n%s", diff)
	}
}

// TestLagOnFailover also checks that an operator's value is preserved.
func TestLagOnFailover(t *testing.T) {
	for _, tc := range []struct {
		name    string
		async   bool
		archive string
		have    float64
		want    any
	}{
		{"no backups", true, "", mib, nil},
		{"backups", true, "push %p", mib, 32 * mib},
		{"backups, since long", true, "push %p", 32 * mib, nil},
		{"backups are off again", true, "", 32 * mib, mib},
		{"synchronous", false, "push %p", mib, nil},
		{"the operator's", true, "push %p", 5 * mib, nil},
	} {
		c := sampleConfig()
		c.Async, c.Archive = tc.async, tc.archive
		current := BootstrapDynamic(c)
		current["maximum_lag_on_failover"] = tc.have
		if got := DynamicPatch(current, c)["maximum_lag_on_failover"]; got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestIdleSlotsNeverExpire(t *testing.T) {
	for major, want := range map[int]bool{17: false, 18: true} {
		c := sampleConfig()
		c.PGMajor = major
		got := slices.ContainsFunc(c.Parameters(), func(p Parameter) bool {
			return p.Name == "idle_replication_slot_timeout" && p.Value == "0" && p.Owned
		})
		if got != want {
			t.Errorf("PostgreSQL %d: kept at 0 %v, want %v", major, got, want)
		}
	}
}

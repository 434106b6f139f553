package databases

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// Replicas get copies of the logical slots that clients keep on the primary.
func TestSlotPatch(t *testing.T) {
	entry := func(plugin, by string) map[string]any {
		e := map[string]any{"type": "logical", "database": "app", "plugin": plugin}
		if by != "" {
			e[patroni.SlotOriginKey] = by
		}
		return e
	}
	cdc := postgres.Slot{Name: "cdc", Database: "app", Plugin: "pgoutput"}
	temporary, lost, sync := cdc, cdc, cdc
	temporary.Temporary, lost.Lost, sync.Name = true, true, "pg_16394_sync_16385_7300000000000000000"
	member := postgres.Slot{Name: "n2"}
	for _, c := range []struct {
		name              string
		declared          map[string]any
		previous, current []postgres.Slot
		want              map[string]any
	}{
		{"none", nil, nil, []postgres.Slot{member}, nil},
		{"just made", nil, nil, []postgres.Slot{cdc}, nil},
		{"still there", nil, []postgres.Slot{cdc}, []postgres.Slot{cdc}, map[string]any{"cdc": entry("pgoutput", "client")}},
		{"known", map[string]any{"cdc": entry("pgoutput", "client")}, []postgres.Slot{cdc}, []postgres.Slot{cdc}, nil},
		{"made anew with another plugin", map[string]any{"cdc": entry("wal2json", "client")}, []postgres.Slot{cdc},
			[]postgres.Slot{cdc}, map[string]any{"cdc": entry("pgoutput", "client")}},
		{"dropped by its client", map[string]any{"cdc": entry("pgoutput", "client")},
			[]postgres.Slot{cdc}, nil, map[string]any{"cdc": nil}},
		{"lost", map[string]any{"cdc": entry("pgoutput", "client")}, []postgres.Slot{lost},
			[]postgres.Slot{lost}, map[string]any{"cdc": nil}},
		{"an operator's, not there", map[string]any{"cdc": entry("pgoutput", "")}, nil, nil, nil},
		{"an operator's, of another plugin", map[string]any{"cdc": entry("wal2json", "")}, []postgres.Slot{cdc}, []postgres.Slot{cdc}, nil},
		{"of a session", nil, []postgres.Slot{temporary}, []postgres.Slot{temporary}, nil},
		{"of a subscription's first copy", nil, []postgres.Slot{sync}, []postgres.Slot{sync}, nil},
	} {
		got := slotPatch(map[string]any{"slots": c.declared}, c.previous, c.current)
		var want map[string]any
		if c.want != nil {
			want = map[string]any{"slots": c.want}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
	config := map[string]any{"slots": map[string]any{"cdc": entry("pgoutput", "client"),
		"n2": map[string]any{"type": "physical"}, "odd": nil}}
	for want, have := range map[string][]postgres.Slot{"cdc": {lost}, "": {cdc}} {
		if got := strings.Join(MissingSlots(config, have), " "); got != want {
			t.Errorf("with %v it lacks %q, want %q", have, got, want)
		}
	}
}

// PostgreSQL accepts commit acknowledgments from any client that streams under a member's name.
func TestFindImpostor(t *testing.T) {
	for _, c := range []struct {
		user, name string
		want       bool
	}{
		{patroni.ReplicationUser, "n2", false},
		{"barman", "barman", false},
		{"barman", "n2", true},
		{"postgres", "N2", true},
	} {
		if _, got := findImpostor([]postgres.Replica{{Name: c.name, User: c.user}},
			[]cluster.Member{{Name: "n1"}, {Name: "n2"}}); got != c.want {
			t.Errorf("%s as %s: %v", c.user, c.name, got)
		}
	}
}

// The next primary retries a failed slot update. A replica would report the failure forever.
func TestFormerPrimaryClearsSlotProblem(t *testing.T) {
	d := New(node.New(config.Paths{}, config.File{Name: "n2"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{}), Deps{})
	d.n.SetWorld(node.World{ViewFresh: true, View: patroni.ClusterView{Config: map[string]any{}}})
	d.n.Problem(api.CodeClientSlots, errors.New("Patroni does not answer"))
	d.syncLogicalSlots(t.Context(), nil, nil, false)
	if p := d.n.Problems(); len(p) > 0 {
		t.Errorf("a replica has the problems %v", p)
	}
}

func TestSlotNameConflict(t *testing.T) {
	members := []cluster.Member{{Name: "n-1", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness}}
	for name, c := range map[string]struct {
		slot postgres.Slot
		want bool
	}{
		"the node's own":                  {postgres.Slot{Name: "n_1"}, false},
		"a client's by its name":          {postgres.Slot{Name: "n_1", Plugin: "pgoutput"}, true},
		"one that ends with its session":  {postgres.Slot{Name: "n_1", Plugin: "pgoutput", Temporary: true}, false},
		"a client's by a witness's name":  {postgres.Slot{Name: "w", Plugin: "pgoutput"}, false},
		"a client's by a name of its own": {postgres.Slot{Name: "cdc", Plugin: "pgoutput"}, false},
	} {
		if err := slotNameConflictError([]postgres.Slot{c.slot}, members); (err != nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

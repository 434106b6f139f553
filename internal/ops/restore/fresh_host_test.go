package restore

import (
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

func TestPlanListsLossesOfTotalLoss(t *testing.T) {
	var lost FreshHost
	lost.UseSavedState(t.Context(), cluster.NewSnapshotReader(map[string][]byte{
		patroni.Prefix("main") + patroni.KeyConfig: []byte(`{"slots": {"n1": {"type": "physical"}, "warehouse": {"type": "logical"}}}`),
	}, "id", nil), "main")
	plan := strings.Join(lost.Losses(), "\n")
	for _, want := range []string{"unlogged", "warehouse", "Subscriptions", "passwords"} {
		if !strings.Contains(plan, want) || strings.Contains(plan, "n1") {
			t.Errorf("want %q and no n1 in:\n%s", want, plan)
		}
	}
}

func TestUnreadableTablespaceIsNotOverwritten(t *testing.T) {
	location := filepath.Join(t.TempDir(), "fast")
	makeUnreadable(t, location)
	h := FreshHost{Workspace: Workspace{Dir: t.TempDir()}}
	if _, err := h.checkTablespaces([]linkedDir{{tablespaceLinkDir + "/1", location}}); err == nil {
		t.Error("a restore may overwrite an unreadable location")
	}
}

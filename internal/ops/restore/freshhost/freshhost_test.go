package freshhost

import (
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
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
	restoretest.MakeUnreadable(t, location)
	h := FreshHost{Workspace: engine.Workspace{Dir: t.TempDir()}}
	if _, err := h.checkTablespaces([]datadirs.Linked{{Link: datadirs.TablespaceLinkDir + "/1", Path: location}}); err == nil {
		t.Error("a restore may overwrite an unreadable location")
	}
}

func TestDecideExpiresNext(t *testing.T) {
	all := []pgbackrest.Backup{{Label: "1F", Full: true}, {Label: "1F_2I"}, {Label: "3F", Full: true}, {Label: "3F_4I"}}
	for i, want := range []bool{true, true, false, false} {
		if got := decideExpiresNext(all[i], all); got != want {
			t.Errorf("%s: %v", all[i].Label, got)
		}
	}
	if decideExpiresNext(all[1], all[:2]) {
		t.Error("the only full backup counts as expiring")
	}
}

package freshhost

import (
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/pg/patroni"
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

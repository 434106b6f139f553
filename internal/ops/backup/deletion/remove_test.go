package deletion

import (
	"testing"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func TestKnownDamageKeepsOlderBackup(t *testing.T) {
	evidence := pgbackrest.Evidence{{Cause: pgbackrest.DamagedBackup, Label: "F3"}}
	damage := api.DataState{Intact: onDay(2), NoChecksums: true, Reported: "invalid page"}
	failedCheck := &api.RestoreCheck{Damaged: true, Problem: "invalid page", LastWhole: onDay(2)}
	for _, tc := range []struct {
		name   string
		world  node.World
		oldest string
	}{
		{"no damage", node.World{}, "F3"},
		{"a damaged backup", node.World{Evidence: evidence}, "F1"},
		{"a damaged node", node.World{Data: map[string]api.DataState{"n1": damage}}, "F1"},
		{"a failed restore check", node.World{Backups: &api.Backups{Check: failedCheck}}, "F1"},
	} {
		engine := &backuptest.Engine{Backups: backuptest.ParseBackups("F1 F3")}
		n, m := newNode(engine, -1)
		tc.world.ViewFresh = true
		n.SetWorld(tc.world)
		m.ReclaimSpace(t.Context(), func() Facts { return Facts{Shortfall: 1} })
		if got := engine.Backups[0].Label; got != tc.oldest {
			t.Errorf("%s: the oldest backup is %s, want %s", tc.name, got, tc.oldest)
		}
	}
}

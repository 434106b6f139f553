package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestQuestionsAboutPhases(t *testing.T) {
	questions := map[string]func(World) bool{
		"RestoreUnfinished":        World.RestoreUnfinished,
		"RestoreHoldsClients":      World.RestoreHoldsClients,
		"RestoreNeedsBackups":      World.RestoreNeedsBackups,
		"MajorUpgradeUnfinished":   World.MajorUpgradeUnfinished,
		"MajorUpgradeUnderway":     World.MajorUpgradeUnderway,
		"MajorUpgradeHoldsClients": World.MajorUpgradeHoldsClients,
		"ClientsHeld":              World.ClientsHeld,
		"RestoreOrUpgradeUnderway": World.RestoreOrUpgradeUnderway,
		"ArchiveSettled":           World.ArchiveSettled,
	}
	began := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	earlier, later := began.Add(-time.Hour), began.Add(time.Minute)
	restore := func(serves bool, stoppedAt time.Time) World {
		return World{Restoring: &api.Restoring{Since: began, Serves: serves}, RestoredAt: stoppedAt}
	}
	upgrade := func(u api.MajorUpgrade) World { return World{Major: &u} }
	const (
		restoring    = "RestoreUnfinished RestoreOrUpgradeUnderway "
		restoreHolds = restoring + "RestoreNeedsBackups RestoreHoldsClients ClientsHeld"
		upgrading    = "MajorUpgradeUnfinished MajorUpgradeUnderway RestoreOrUpgradeUnderway "
		upgradeHolds = upgrading + "MajorUpgradeHoldsClients ClientsHeld"
	)
	for _, tc := range []struct {
		phase string
		world World
		yes   string // the questions that are answered with true
	}{
		{"no operation", World{}, "ArchiveSettled"},
		{"a finished restore", World{RestoredAt: earlier}, "ArchiveSettled"},

		{"a restore stops the replicas", restore(true, time.Time{}), restoring + "RestoreNeedsBackups"},
		{"a second restore stops the replicas", restore(true, earlier), restoring + "RestoreNeedsBackups"},
		{"a restore builds the data", restore(false, earlier), restoreHolds},
		{"a restore swaps the data", restore(false, later), restoreHolds},
		{"a restore starts the primary", restore(false, later), restoreHolds},
		{"the replicas follow the restored primary", restore(true, later), restoring},

		{"an upgrade prepares", upgrade(api.MajorUpgrade{Phase: "ready", Serves: true}), upgrading},
		{"an upgrade stops the primary", upgrade(api.MajorUpgrade{Phase: "halt"}), upgradeHolds},
		{"pg_upgrade runs", upgrade(api.MajorUpgrade{Phase: "link"}), upgradeHolds},
		{"the new version starts", upgrade(api.MajorUpgrade{Phase: "start"}), upgradeHolds},
		{"the replicas copy the new version", upgrade(api.MajorUpgrade{Phase: "copy", Serves: true}), upgrading + "ArchiveSettled"},
		{"the old data is kept", upgrade(api.MajorUpgrade{Phase: "kept", Serves: true, Done: true}),
			"MajorUpgradeUnfinished ArchiveSettled"},

		{"a rollback prepares", upgrade(api.MajorUpgrade{Phase: "turn", Back: true, Serves: true}), upgrading},
		{"a rollback stops all nodes", upgrade(api.MajorUpgrade{Phase: "leave", Back: true}), upgradeHolds},
		{"the old version starts", upgrade(api.MajorUpgrade{Phase: "back", Back: true}), upgradeHolds},
		{"the replicas follow the old version", upgrade(api.MajorUpgrade{Phase: "follow", Back: true, Serves: true}), upgrading},
	} {
		for name, ask := range questions {
			want := slices.Contains(strings.Fields(tc.yes), name)
			if got := ask(tc.world); got != want {
				t.Errorf("%s: %s is %t, want %t", tc.phase, name, got, want)
			}
		}
	}
}

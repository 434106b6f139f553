package major

import (
	"testing"

	"pgha/internal/node"
)

// Package node cannot import the phases, so this test checks that it reads them as they are meant.
func TestWorldReadsPhases(t *testing.T) {
	type answers struct{ underway, clientsHeld, archiveSettled bool }
	for p, want := range map[phase]answers{
		"":                   {archiveSettled: true},
		phasePrepare:         {underway: true},
		phaseHalt:            {underway: true, clientsHeld: true},
		phaseLink:            {underway: true, clientsHeld: true},
		phaseAborted:         {archiveSettled: true},
		phaseStart:           {underway: true, clientsHeld: true},
		phaseCopy:            {underway: true, archiveSettled: true},
		phaseAwaitFinish:     {archiveSettled: true},
		phasePrepareRollback: {underway: true},
		phaseRollbackHalt:    {underway: true, clientsHeld: true},
		phaseRollbackStart:   {underway: true, clientsHeld: true},
		phaseRollbackFollow:  {underway: true},
	} {
		w := node.World{Major: upgradeState{Phase: p}.status()}
		if got := (answers{w.MajorUpgradeUnderway(), w.ClientsHeld(), w.ArchiveSettled()}); got != want {
			t.Errorf("phase %q: got %+v, want %+v", p, got, want)
		}
	}
}

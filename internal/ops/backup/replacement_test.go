package backup

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

func TestReplacementIsTakenOnce(t *testing.T) {
	// Each letter is a minute, in which the newest backup is good, suspect, or suspect with a damaged source. A capital is a backup.
	for _, minutes := range []string{"ggg", "sSgg", "dddsSg", "sdsS", "sSssdsss", "sSgsS"} {
		var r replacement
		for i, state := range minutes {
			due := r.isDue(&api.Backup{Damaged: state != 'g'}, state != 'd', onDay(1).Add(time.Duration(i)*replacementDelay))
			if due != (state == 'S') {
				t.Errorf("%s: due in minute %d: %v", minutes, i, due)
			}
			r.taken = r.taken || due
		}
	}
}

func TestDecideSourceIntact(t *testing.T) {
	damaged := api.DataState{Reported: "a page"}
	failed := &api.RestoreCheck{Started: onDay(2), Damaged: true}
	for name, tc := range map[string]struct {
		primary, replica api.DataState
		check            *api.RestoreCheck
		on               string
		want             bool
	}{
		"no damage":            {want: true},
		"a damaged replica":    {replica: damaged, want: true},
		"its own repository":   {replica: damaged, on: "n2"},
		"a damaged primary":    {primary: damaged},
		"a failed check":       {check: failed, primary: api.DataState{Intact: onDay(1)}},
		"a verification since": {check: failed, primary: api.DataState{Intact: onDay(3)}, want: true},
	} {
		w := node.World{Data: map[string]api.DataState{"n1": tc.primary, "n2": tc.replica}, Backups: &api.Backups{Check: tc.check}}
		w.View.Leader = "n1"
		if got := decideSourceIntact(w, tc.on); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestWindowShowsSuspects(t *testing.T) {
	for labels, want := range map[string]string{"F1 F2": "", "F1 f2": "restores avoid", "f1 F2": "times before", "f1": "every restore"} {
		status := summarize(storedSettings{On: true}, parseBackups(labels), nil, 0, onDay(3))
		summarizeSuspects(&status, parseBackups(labels))
		if line := status.Lines(onDay(3))[0]; !strings.Contains(line, want) || strings.Contains(line, "suspect") != (want != "") {
			t.Errorf("%s: %s", labels, line)
		}
	}
}

func TestCopiedDatabasesCauseOneReplacement(t *testing.T) {
	for cause, staysTaken := range map[pgbackrest.Cause]bool{
		pgbackrest.CopiedDatabase: true, pgbackrest.UncheckedCopy: true, pgbackrest.DamagedBackup: false,
	} {
		r := replacement{taken: true}
		r.noteEvidence(nil, pgbackrest.Evidence{{Cause: cause}})
		if r.taken != staysTaken {
			t.Errorf("%s: taken is %v", cause, r.taken)
		}
	}
}

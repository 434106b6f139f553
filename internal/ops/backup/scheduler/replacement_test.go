package scheduler

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

func TestReplacementIsTakenOnce(t *testing.T) {
	// Each letter is a minute, in which the newest backup is good, suspect, or suspect with a damaged source. A capital is a backup.
	for _, minutes := range []string{"ggg", "sSgg", "dddsSg", "sdsS", "sSssdsss", "sSgsS"} {
		var r replacement
		for i, state := range minutes {
			due := r.isDue(&api.Backup{Damaged: state != 'g'}, state != 'd', backuptest.OnDay(1).Add(time.Duration(i)*replacementDelay))
			if due != (state == 'S') {
				t.Errorf("%s: due in minute %d: %v", minutes, i, due)
			}
			r.taken = r.taken || due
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

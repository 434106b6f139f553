//go:build full && extended

package backups

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

func TestSuspectBackup(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	r.damageStep(t, "a restore after the repair", r.restoreAroundSuspect)
	r.damageStep(t, "a restore with a damaged replica", r.restoreWithDamagedReplica)
	r.damageStep(t, "a restore with a damaged primary", r.restoreWithDamagedPrimary)
}

func (r *testRig) restoreAroundSuspect(t *testing.T, primary, replica string) {
	r.MustRun(t, primary, "doctor", "--data")
	clustertest.Must(t, os.Truncate(r.RelationFile(t, replica, "cold"), 3*8192))
	var bad api.BackupResult
	clustertest.Decode(t, r.MustRun(t, primary, "backup", "now", "--full", "--json"), &bad)
	clustertest.AwaitTrue(t, "a time that the backup reaches", func() bool { return time.Now().After(bad.Backup.RestorableFrom()) })
	r.MustRun(t, primary, "backup", "point", "suspect")
	r.MustFail(t, primary, []string{"doctor", "--data"}, replica+": DAMAGED")
	r.MustRun(t, primary, "recover", "data", "--yes", "--discard")

	var side api.Beside
	clustertest.Decode(t, r.MustRun(t, primary, "restore", "--beside", "--to", "point:suspect", "--yes", "--json"), &side)
	r.CheckData(t, safety.WrongRestoredData, side.Node, coldRows, coldCount, "--beside")
	r.MustRun(t, primary, "restore", "drop")

	r.AwaitStatus(t, primary, "a new backup", func(s api.Status) bool { return s.Backups.LastFull.Label > bad.Backup.Label })
	var list []api.Backup
	clustertest.Decode(t, r.MustRun(t, replica, "backup", "list", "--json"), &list)
	list = slices.DeleteFunc(list, func(b api.Backup) bool { return !b.IsSuspect() })
	if len(list) != 1 || list[0].Label != bad.Backup.Label || !strings.Contains(list[0].Suspect, replica) {
		t.Errorf("the suspect backups are %+v, want %s", list, bad.Backup.Label)
	}
}

func (r *testRig) restoreWithDamagedReplica(t *testing.T, primary, replica string) {
	r.MustRun(t, primary, "doctor", "--data")
	clustertest.Must(t, os.Truncate(r.RelationFile(t, replica, "cold"), 3*8192))
	r.MustFail(t, primary, []string{"doctor", "--data"}, replica+": DAMAGED")
	r.MustRun(t, primary, "restore", "--to", "latest", "--yes")
	r.AwaitStatus(t, primary, "the replica's damage", func(s api.Status) bool { return len(dataOf(s, replica).Damage) > 0 })
	r.MustRun(t, primary, "recover", "data", "--yes", "--discard")
}

func (r *testRig) restoreWithDamagedPrimary(t *testing.T, primary, _ string) {
	r.MustRun(t, primary, "doctor", "--data")
	clustertest.Must(t, os.Truncate(r.RelationFile(t, primary, "cold"), 3*8192))
	r.MustFail(t, primary, []string{"doctor", "--data"}, primary+": DAMAGED")
	out, err := r.Host(primary).Command(timeoutCtx(t, waitTimeout), r.Binary(), "restore", "--to", "latest", "--yes").CombinedOutput()
	if err != nil || !strings.Contains(string(out), primary+" lost pages or commits") {
		t.Errorf("want a restore that warns about the WAL, got %v:\n%s", err, out)
	}
}

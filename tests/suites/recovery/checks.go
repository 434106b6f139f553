package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const checksumSQL = "SELECT count(*), sum(id) FROM t"

// checkCommits compares the primary with the ledger, and returns the number of lost commits.
func (tr *trial) checkCommits(t *testing.T, writes []testbed.Write) int {
	lost, err := tr.LostCommits(limit(t), "n1", writes)
	clustertest.Must(t, err)
	avoidable := slices.DeleteFunc(slices.Clone(writes), func(w testbed.Write) bool {
		return !slices.Contains(lost, w.ID) || !tr.survives(w)
	})
	if len(avoidable) > 0 {
		safety.LostCommits.Errorf(t, "%d commits had survived and are lost, from %s to %s; the faults were at %s", len(avoidable),
			avoidable[0].At.UTC(), avoidable[len(avoidable)-1].At.UTC(), tr.broken.UTC())
	}
	if len(lost) > 0 && !tr.announced && tr.isLossEvident() {
		safety.LostCommits.Errorf(t, "%d commits are lost, and no step has announced a loss", len(lost))
	}
	return len(lost)
}

// checkEarlierRows counts the rows from before this trial, which every copy has.
func (tr *trial) checkEarlierRows(t *testing.T, firstID int64, want string) {
	tr.CheckData(t, safety.LostCommits, "n1", fmt.Sprintf("SELECT count(*) FROM t WHERE id < %d", firstID), want)
}

func (tr *trial) checkReplica(t *testing.T) {
	clustertest.AwaitTrue(t, "the same rows on both data nodes", func() bool {
		return tr.Query(t, "n1", checksumSQL, "--node", "n1") == tr.Query(t, "n2", checksumSQL, "--node", "n2")
	})
}

// checkBackups takes a backup, and restores it with a later row, which only the archive has.
func (tr *trial) checkBackups(t *testing.T) {
	if tr.Backups == Absent {
		return
	}
	logf(t, "checking the backups")
	tr.backUp(t)
	id := tr.NextID()
	want := tr.Query(t, "n1", fmt.Sprintf("INSERT INTO t VALUES (%d); %s", id, checksumSQL))
	point := fmt.Sprintf("row%d", id)
	tr.MustRun(t, "n1", "backup", "point", point)
	var restored api.Beside
	clustertest.Decode(t, tr.MustRun(t, "n1", "restore", "--beside", "--json", "--to", "point:"+point), &restored)
	tr.CheckData(t, safety.WrongRestoredData, restored.Node, checksumSQL, want, "--beside")
	tr.MustRun(t, "n1", "restore", "drop", "--yes")
}

func (tr *trial) backUp(t *testing.T, flags ...string) {
	clustertest.Must(t, testbed.Until(limit(t), "a backup", func() error {
		_, err := tr.Pgha(limit(t), "n1", append([]string{"backup", "now"}, flags...)...)
		if err != nil && !strings.Contains(err.Error(), "a backup is already running") { // pgha takes one after a recovery
			return testbed.Permanent(err)
		}
		return err
	}))
	tr.AwaitStatus(t, "n1", "a usable backup", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.Last != nil && s.At.After(s.Backups.Last.RestorableFrom())
	})
}

// commandsUntilWrite counts the commands that began before the first commit after the faults.
func (tr *trial) commandsUntilWrite(writes []testbed.Write) int {
	first := slices.IndexFunc(writes, func(w testbed.Write) bool { return w.Err == nil && w.Sent.After(tr.broken) })
	count, _ := slices.BinarySearchFunc(tr.commands, writes[first].At, time.Time.Compare)
	return count
}

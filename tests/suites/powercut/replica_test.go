//go:build full

package powercut

import (
	"context"
	"slices"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

var (
	copyStart    = Stores("start of copy", DataDir+".unfinished", "pg_basebackup")
	copyFiles    = Writes("copy", DataDir+"/base/1/PG_VERSION")
	copySync     = Writes("sync", DataDir+"/backup_manifest*")
	standbyStart = Writes("first start", DataDir+"/standby.signal")
	firstReplay  = Writes("replay", DataDir+"/postmaster.opts")
	rewindWrite  = Writes("write", DataDir+"/base/1/pg_filenode.map")
)

var reinit = Operation{
	Name:   "reinit",
	Phases: []Phase{Stores("deletion", DataDir+".unfinished", "deletion"), copyStart, copyFiles, copySync, standbyStart, firstReplay},
	Run: func(t *testing.T, tr *Trial) {
		tr.CutPower(t, tr.Replica, tr.Command(t, tr.Primary, installed, "reinit", "--yes", "--discard", tr.Replica))
		tr.Boot(t)
	},
}

var rewind = Operation{
	Name: "rewind",
	Phases: []Phase{
		Stores("crash recovery", DataDir+"/postmaster.pid", "-"), // a single-user server negates its PID
		Stores("start", DataDir+".unfinished", "pg_rewind"), rewindWrite, Writes("sync", DataDir+"/backup_label"), firstReplay,
	},
	Run: func(t *testing.T, tr *Trial) {
		clustertest.Must(t, tr.PowerOff(tr.Primary))
		tr.AwaitStatus(t, tr.Replica, "the failover", func(s api.Status) bool { return s.Leader == tr.Replica })
		tr.Repeat(t, tr.Replica, "psql", "-Xc", "SELECT pg_current_xact_id()") // fails until the promotion has ended
		tr.Model.Change(t, tr.Replica)
		clustertest.Must(t, tr.PowerOn(clustertest.Within(t, Timeout), tr.Primary))
		bed := tr.Bed.Bed
		tr.CutPower(t, tr.Primary, func(ctx context.Context) error {
			_, err := bed.WaitStatus(ctx, tr.Replica, "the former primary to follow", func(s api.Status) bool {
				return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == tr.Primary && m.Sync })
			})
			return err
		})
		tr.Boot(t)
	},
}

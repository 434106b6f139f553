package recovery

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/checks/recoverymodel"
)

func TestAdvisedRecoveryIsAccepted(t *testing.T) {
	for _, a := range slices.Concat(recoverymodel.Advised(t, "pgha recover quorum"), recoverymodel.Advised(t, "pgha snapshot restore")) {
		if refusal := decideRecover(observeAdvised(a)); refusal != "" {
			t.Fatalf("%+v: %s", a, refusal)
		}
	}
}

func observeAdvised(a recoverymodel.Advice) recoverObservation {
	reports := a.State.Reports()
	own := reports[a.Node]
	o := recoverObservation{self: a.Node, witness: own.DataDir.State == "", quorum: own.Etcd.HasLeader}
	o.req.AllowDataLoss, o.commits.Complete = a.HasFlag("--allow-data-loss"), own.Recovery.Complete
	for name, r := range reports {
		if name != a.Node && r.OutOfService == "" {
			o.reachable = append(o.reachable, name)
		}
	}
	if own.OutOfService == api.CodeDiskRolledBack {
		o.outOfService, o.diskRolledBack = "rolled back", true
	}
	if own.Recovery.NeedsSnapshot {
		o.etcdProblem = "lost"
	}
	if own.Recovery.LSN == 0 {
		o.databaseProblem = "no usable database"
	}
	if own.Repository.State == api.RepositoryRestorable {
		o.repository.archive = "17-1"
	}
	if strings.HasSuffix(a.Command, own.Recovery.Snapshot) {
		o.snapshot, o.inSnapshot = &api.SnapshotInfo{}, true
	}
	return o
}

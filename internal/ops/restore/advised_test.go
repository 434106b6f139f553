package restore

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/node/advice"
	"pgha/tests/checks/recoverymodel"
)

func TestAdvisedRestoreIsAccepted(t *testing.T) {
	for _, a := range recoverymodel.Advised(t, "pgha restore --to latest") {
		reports := a.State.Reports()
		rescue, err := DecideRescue(describeOutage(a.Node, a.State.World(), reports))
		own := reports[a.Node]
		isAsAdvised := own.Etcd.HasLeader && rescue.Reach == own.Repository.Reach()
		if err != nil || !isAsAdvised || reports[rescue.Node].Repository.State != api.RepositoryRestorable {
			t.Fatalf("%+v: %+v, %v", a, rescue, err)
		}
		rescue.newerCopies = advice.DescribeNewerCopies(a.State.Status(a.Node).Members, rescue.Node, rescue.Reach)
		op := operation{Rescue: &rescue, Target: Target{ArchiveEnd: true}}
		if err := op.checkKnownLoss(strings.HasSuffix(a.Command, " --allow-data-loss")); err != nil {
			t.Fatalf("%+v: %v", a, err)
		}
	}
}

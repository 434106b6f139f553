package restore

import (
	"testing"

	"pgha/api"
	"pgha/tests/recoverymodel"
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
	}
}

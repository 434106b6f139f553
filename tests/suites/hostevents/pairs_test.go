//go:build full && extended

package hostevents

import (
	"net/http"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/suites/pairs"
)

// TestPairsWithHostEvent announces a pause of the primary while a long copy has the cluster lock.
func TestPairsWithHostEvent(t *testing.T) {
	r := &azureCluster{Cluster: clustertest.NewEmpty(t, bin), metadata: map[string]*metadataStandIn{}}
	s := &pairs.Suite{Cluster: r.Cluster}
	r.Setup(t, func(t *testing.T) {
		r.CreateWithFixture(t, clustertest.TolerantProfile)
		s.Load(t)
		s.JoinRemote(t)
		for _, h := range r.Lab.Hosts() {
			r.metadata[h.Name()] = startMetadata(t, h)
		}
		r.MustRun(t, "n1", "config", "set", "--yes", "host_events=azure")
	})
	event := pairs.Disturbance{Name: "host event", Cause: func(t *testing.T, tr *pairs.Trial) {
		r.metadata[tr.Primary].announce(tr.Primary, "Platform", 10*time.Minute)
		tr.AwaitPromotion(t)
		tr.AwaitGivingWay(t)
		r.metadata[tr.Primary].respond(http.StatusOK, noEvents)
	}}
	s.Try(t, []pairs.Pair{
		{Operation: pairs.Restore, On: pairs.Primary, Disturbance: event, Want: pairs.Interrupted},
		{Operation: pairs.Reinit, On: pairs.Replica, Disturbance: event, Want: pairs.AnyEnd},
	})
}

//go:build full

package applications

import (
	"testing"

	"pgha/tests/kit/clients"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// testApplicationsRecover cuts the primary's power while an application of each client is connected through its host and pooler. With
// the printed configuration, each must write again, and so must a process that starts during the outage. Clients use the list of hosts
// if they can, and else a load balancer: on both routes, only their own timers end the wait. make bench ROWS=clients measures it.
func testApplicationsRecover(t *testing.T, c *clustertest.Cluster) {
	ctx := clustertest.Within(t, 4*clustertest.Timeout)
	// The applications hold about 50 sessions, and an earlier test lowers the limit.
	c.MustRun(t, "n1", "config", "set", "--yes", "--restart", "postgresql.max_connections=100")
	c.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction")
	matrix, err := clients.OnCluster(ctx, c.Bed, t.TempDir())
	clustertest.Must(t, err)
	t.Cleanup(matrix.Stop)
	needOneAddress, err := matrix.AddRoute(ctx, clients.HostList, clients.Names())
	clustertest.Must(t, err)
	_, err = matrix.AddRoute(ctx, clients.LoadBalancer, needOneAddress)
	clustertest.Must(t, err)
	lost := matrix.FirstHost()
	if c.AwaitHealthy(t).Leader != lost {
		c.MustRun(t, lost, "switchover")
		c.AwaitHealthy(t)
	}

	results, err := matrix.Run(ctx, clients.Event{
		Prepare: func() error { // the start of the applications may have delayed the replica
			_, err := c.WaitHealthy(ctx, lost)
			return err
		},
		Inject: func() error { return c.PowerOff(lost) },
		Silent: true, NewProcesses: true, Patience: clustertest.Timeout,
	})
	clustertest.Must(t, err)
	for _, r := range results {
		if !r.Recovered {
			t.Errorf("%s has not recovered; its last errors:\n%s", r, r.Errors)
		}
		if r.WrongCopy != "" {
			t.Errorf("%s has changed the row that it copied: %s", r, r.WrongCopy)
		}
		if r.Lost > 0 {
			safety.LostCommits.Errorf(t, "%d acknowledged writes of %s are lost", r.Lost, r)
		}
	}

	clustertest.Must(t, c.PowerOn(ctx, lost))
	c.AwaitHealthy(t)
	clustertest.Must(t, matrix.Undo(ctx))
	c.MustRun(t, "n1", "config", "set", "--yes", "pooler=off")
}

//go:build full && extended

package applications

import (
	"testing"

	"pgha/tests/kit/clients"
	"pgha/tests/kit/clustertest"
)

// TestHealthyApplications runs the healthy workloads of all clients on all routes, with the shortest timers that pgha prints, and the
// variants --batch and --reply-timeout.
func TestHealthyApplications(t *testing.T) {
	c := clustertest.New(t, bin, "--profile=fast")
	c.Setup(t, func(t *testing.T) {
		c.MustRun(t, "n1", "config", "set", "--yes", "--restart", "postgresql.max_connections=300")
		// This is the limit of Debian's kernels. With that of newer ones, the buffers of HAProxy and PgBouncer can take a batch job's
		// whole load, so that its send never blocks.
		for _, node := range []string{"n1", "n2"} {
			_, err := c.Host(node).Run(t.Context(), "sysctl", "-w", "net.ipv4.tcp_rmem=4096 131072 6291456")
			clustertest.Must(t, err)
		}
	})
	for _, pooler := range []string{"off", "transaction"} {
		c.Scenario(t, "pooler="+pooler, func(t *testing.T) {
			ctx := clustertest.Within(t, 4*clustertest.Timeout)
			c.MustRun(t, "n1", "config", "set", "--yes", "pooler="+pooler)
			matrix, err := clients.OnCluster(ctx, c.Bed, t.TempDir())
			clustertest.Must(t, err)
			t.Cleanup(matrix.Stop)
			for _, route := range []clients.Route{clients.HostList, clients.LoadBalancer} {
				_, err = matrix.AddRoute(ctx, route, clients.Names())
				clustertest.Must(t, err)
			}
			clustertest.Must(t, matrix.AddBatchJobs(ctx))
			_, err = matrix.AddRoute(ctx, clients.Floating, clients.Names())
			clustertest.Must(t, err)
			c.AwaitHealthy(t)

			if err := matrix.RunHealthy(ctx, c.Session(t, "n1", 5432)); err != nil {
				t.Error(err)
			}
			for _, client := range []string{"hikari", "node-postgres"} {
				clustertest.Must(t, matrix.CheckReplyTimeout(ctx, client))
			}
			clustertest.Must(t, matrix.Undo(ctx))
		})
	}
}

func TestApplicationsWork(t *testing.T) { onSharedCluster(t, testApplicationsWork) }

// testApplicationsWork runs the work of a healthy cluster through the load balancer, which every client can use. No request is retried,
// so the profile must tolerate a busy machine. TestHealthyApplications has the shortest timers and the other routes.
func testApplicationsWork(t *testing.T, c *clustertest.Cluster) {
	ctx := clustertest.Within(t, 4*clustertest.Timeout)
	// The applications hold about 50 sessions, and an earlier test lowers the limit.
	c.MustRun(t, "n1", "config", "set", "--yes", "--restart", "postgresql.max_connections=100")
	c.MustRun(t, "n1", "config", "set", "--yes", "profile=wide")
	matrix, err := clients.OnCluster(ctx, c.Bed, t.TempDir())
	clustertest.Must(t, err)
	t.Cleanup(matrix.Stop)
	_, err = matrix.AddRoute(ctx, clients.LoadBalancer, clients.Names())
	clustertest.Must(t, err)
	c.AwaitHealthy(t)

	clustertest.Must(t, matrix.RunHealthy(ctx, c.Session(t, "n1", 5432)))

	clustertest.Must(t, matrix.Undo(ctx))
	c.MustRun(t, "n1", "config", "set", "--yes", "profile=fast")
}

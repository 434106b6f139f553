//go:build full

package bootstrap

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// TestThree tests normal operation and automatic recovery from crashed or hung components on a cluster of two data nodes and a
// witness. Every scenario must end healthy, with all acknowledged commits present. Client outages are logged.
func TestThree(t *testing.T) {
	start := time.Now()
	c := &threeNodeCluster{Cluster: clustertest.NewEmpty(t, bin)}
	c.Setup(t, c.create)
	t.Logf("three commands and an application's database: %s", time.Since(start).Round(100*time.Millisecond))
	for _, s := range []struct {
		name string
		run  func(*threeNodeCluster, *testing.T)
	}{
		{"clients and status", (*threeNodeCluster).testClientsAndStatus},
		{"metrics", (*threeNodeCluster).testMetrics},
		{"ports", (*threeNodeCluster).testPortAccess},
		{"replica lost", (*threeNodeCluster).testReplicaLoss},
		{"witness lost", (*threeNodeCluster).testWitnessLoss},
		{"HAProxy killed", (*threeNodeCluster).testHAProxyKilled},
		{"Patroni stopped", (*threeNodeCluster).testPatroniStopped},
		{"settings file truncated", (*threeNodeCluster).testTruncatedConfig},
		{"certificates renewed", (*threeNodeCluster).testCertRenewal},
		{"link between data nodes cut", (*threeNodeCluster).testDataNodePartition},
		{"PostgreSQL crashed", (*threeNodeCluster).testPostgresCrash},
		{"PostgreSQL hung", (*threeNodeCluster).testPostgresHang},
		{"all powered off", (*threeNodeCluster).testClusterPowerCut},
		{"secrets", (*threeNodeCluster).testNoLeakedSecrets},
		{"disk filling up", (*threeNodeCluster).testDiskNearlyFull},
		{"primary disk full", (*threeNodeCluster).testPrimaryDiskFull},
		{"replica disk full", (*threeNodeCluster).testReplicaDiskFull},
	} {
		c.scenario(t, s.name, func(t *testing.T) { s.run(c, t) })
	}
	t.Run("alerts", c.testAlerts)
}

// scenario runs a Scenario that must leave the cluster healthy, with every acknowledged commit.
func (c *threeNodeCluster) scenario(t *testing.T, name string, run func(*testing.T)) {
	t.Helper()
	c.Scenario(t, name, func(t *testing.T) {
		run(t)
		c.AwaitHealthy(t)
		c.stopAndCheckWrites(t)
	})
}

// create bootstraps the cluster and the application database. PostgreSQL gets separate volumes that tests can fill.
func (c *threeNodeCluster) create(t *testing.T) {
	t.Helper()
	c.writers, c.recorders = nil, nil // any leftovers wrote to the previous cluster
	ctx := timeoutCtx(t, 2*stepTimeout)
	for _, name := range clusterHosts {
		var o lab.HostOptions
		if name != "witness" {
			o.Volumes = []lab.Volume{{Path: "/var/lib/pgha/postgres", Bytes: 1536 << 20}}
		}
		if _, err := c.Lab.AddHost(ctx, name, o); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	c.AwaitHealthy(t)
	if err := c.CreateApp(ctx, "n1"); err != nil {
		t.Fatal(err)
	}
	c.awaitWitnessLeadsEtcd(t, "n1")
	// A join reloads HAProxy, and scenarios compare its PIDs.
	testEnv{t, c.Bed}.until("HAProxy's old workers to exit", func() error {
		for _, h := range []string{"n1", "n2"} {
			if workers := c.pids(t, h).Workers; len(workers) != 1 {
				return fmt.Errorf("%s has the workers %v", h, workers)
			}
		}
		return nil
	})
}

// testClientsAndStatus checks that both data nodes serve clients and that every node reports the correct status.
func (c *threeNodeCluster) testClientsAndStatus(t *testing.T) {
	// Prove that the lost-commit check works: it must report a row that was never written.
	if lost, err := c.LostCommits(timeoutCtx(t, stepTimeout), "n1", []testbed.Write{{ID: -1}}); err != nil ||
		!slices.Equal(lost, []int64{-1}) {
		t.Errorf("a row that nobody wrote is not missed: %v, %v", lost, err)
	}
	for _, h := range []string{"n1", "n2"} {
		c.RequireNoClientErrors(t, c.startWriter(t, h))
		c.ReplicaSession(t, h)
		c.checkPsqlByName(t, h)
	}
	for _, h := range clusterHosts {
		c.awaitWitnessLeadsEtcd(t, h)
		s := c.AwaitStatus(t, h, "nothing to do",
			func(s api.Status) bool { return s.Health == api.Healthy && len(s.ToDo)+len(s.Problems) == 0 })
		if s.Leader != "n1" || s.SeenBy != h || !s.Survives || !s.Promise.Holds || s.Promise.Mode != "sync" {
			t.Errorf("status of %s: %+v", h, s)
		}
		for _, m := range s.Members {
			role, pg := cluster.RoleData, map[bool]string{true: "primary", false: "replica"}[m.Name == s.Leader]
			if m.Name == "witness" {
				role, pg = cluster.RoleWitness, ""
			}
			if m.Role != role || m.Postgres != pg || m.Etcd != "voter" || !m.Reachable || m.Sync != (pg == "replica") {
				t.Errorf("%s sees %s as %+v", h, m.Name, m)
			}
		}
		want := []string{c.Addr("n1") + ":5432", c.Addr("n2") + ":5432"}
		if got := slices.Sorted(slices.Values(s.ReadWrite)); !slices.Equal(got, want) {
			t.Errorf("%s names %v for writing, want %v", h, got, want)
		}
		testEnv{t, c.Bed}.awaitStatusOutput(h, int(api.Healthy), "HEALTHY: any one host can fail", "Clients can write.")
	}
}

// awaitWitnessLeadsEtcd waits until the witness is the etcd leader, so that neither the loss of a data node nor a partition
// between the two interrupts etcd.
func (c *threeNodeCluster) awaitWitnessLeadsEtcd(t *testing.T, host string) {
	t.Helper()
	c.AwaitStatus(t, host, "the witness to lead etcd", func(s api.Status) bool {
		return s.Health == api.Healthy && mustFindMember(t, s, "witness").EtcdLeader
	})
}

// checkPsqlByName connects with psql, using the node name and sslmode=verify-full.
func (c *threeNodeCluster) checkPsqlByName(t *testing.T, host string) {
	t.Helper()
	ca := c.Host(host).Path("/var/lib/pgha/pki/ca.crt")
	cmd := c.Lab.Command(timeoutCtx(t, stepTimeout), "psql", "-X", "-A", "-t", "-c",
		"SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
		fmt.Sprintf("host=%s hostaddr=%s port=5432 user=%s dbname=%s sslmode=verify-full sslrootcert=%s",
			host, c.Addr(host), testbed.AppUser, testbed.AppDatabase, ca))
	cmd.Env = append(cmd.Env, "PGPASSWORD="+c.appPassword(t))
	out, err := cmd.CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != "t" {
		t.Errorf("psql to %s with verify-full: %v: %s", host, err, out)
	}
}

func (c *threeNodeCluster) appPassword(t *testing.T) string {
	t.Helper()
	cfg, err := testbed.AppConfig(c.Lab, nil, c.Addr("n1"), 5432)
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Password
}

// clusterState is the state that must survive a fault that needs no failover.
type clusterState struct {
	leader   string
	timeline int
	pids     map[string]nodePIDs
}

func (c *threeNodeCluster) state(t *testing.T) clusterState {
	t.Helper()
	s := c.AwaitHealthy(t)
	return clusterState{
		leader: s.Leader, timeline: mustFindMember(t, s, s.Leader).Timeline,
		pids: map[string]nodePIDs{"n1": c.pids(t, "n1"), "n2": c.pids(t, "n2")},
	}
}

// checkNoFailover checks that the primary and timeline are unchanged, and returns the current state.
func (c *threeNodeCluster) checkNoFailover(t *testing.T, before clusterState) clusterState {
	t.Helper()
	current := c.state(t)
	if current.leader != before.leader || current.timeline != before.timeline {
		t.Errorf("there was a failover: from %s on timeline %d to %s on timeline %d",
			before.leader, before.timeline, current.leader, current.timeline)
	}
	return current
}

// beginTransaction opens a transaction through HAProxy. The returned function commits it and disconnects.
func (c *threeNodeCluster) beginTransaction(t *testing.T, host string) func() {
	t.Helper()
	conn, err := c.connect(t, host, 5432, nil)
	if err != nil {
		t.Fatalf("connect through %s: %v", host, err)
	}
	var tx pgx.Tx
	if tx, err = conn.Begin(t.Context()); err == nil {
		_, err = tx.Exec(t.Context(), "SELECT 1")
	}
	if err != nil {
		t.Fatalf("begin a transaction through %s: %v", host, err)
	}
	return func() {
		t.Helper()
		defer func() { _ = conn.Close(t.Context()) }()
		if _, err := tx.Exec(t.Context(), "SELECT 1"); err != nil {
			t.Errorf("an open transaction through %s was lost: %v", host, err)
		} else if err := tx.Commit(t.Context()); err != nil {
			t.Errorf("an open transaction through %s cannot be committed: %v", host, err)
		}
	}
}

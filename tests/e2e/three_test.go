//go:build full

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/tests/clustertest"
)

// TestThree takes one cluster of two data nodes and a witness through its life, and
// through what its nodes do by themselves, at once, about a part that is gone or hangs.
// Every step ends healthy, and after each all that was ever acknowledged must be there.
// The gaps that clients saw are printed.
func TestThree(t *testing.T) {
	began := time.Now()
	c := &trio{Cluster: clustertest.NewEmpty(t, bin)}
	c.Setup(t, c.create)
	t.Logf("three commands and an application's database: %s", time.Since(began).Round(100*time.Millisecond))
	for _, s := range []struct {
		name string
		run  func(*trio, *testing.T)
	}{
		{"clients and status", (*trio).journey},
		{"metrics", (*trio).metrics},
		{"ports", (*trio).reach},
		{"replica lost", (*trio).replicaLost},
		{"witness lost", (*trio).witnessLost},
		{"HAProxy killed", (*trio).haproxyKilled},
		{"Patroni stopped", (*trio).patroniStopped},
		{"settings file truncated", (*trio).settingsCutOff},
		{"profile changed under load", (*trio).profileChanged},
		{"pgha killed", (*trio).daemonsKilled},
		{"certificates renewed", (*trio).certificatesRenewed},
		{"link between data nodes cut", (*trio).triangle},
		{"PostgreSQL crashed", (*trio).postgresCrashed},
		{"PostgreSQL hung", (*trio).postgresHung},
		{"leader powered off", (*trio).leaderLost},
		{"all powered off", (*trio).allLost},
		{"secrets", (*trio).secrets},
		{"disk filling up", (*trio).diskFills},
		{"primary disk full", (*trio).diskFull},
		{"replica disk full", (*trio).replicaFull},
	} {
		c.scenario(t, s.name, func(t *testing.T) { s.run(c, t) })
	}
	t.Run("alerts", c.atNight)
}

// scenario runs a Scenario that must leave the cluster healthy, with every acknowledged commit.
func (c *trio) scenario(t *testing.T, name string, run func(*testing.T)) {
	t.Helper()
	c.Scenario(t, name, func(t *testing.T) {
		run(t)
		c.AwaitHealthy(t)
		c.nothingLost(t)
	})
}

// create makes the cluster, with an application's database. PostgreSQL has disks of
// its own, which can be filled.
func (c *trio) create(t *testing.T) {
	t.Helper()
	c.writers, c.recorders = nil, nil // those of a failed scenario wrote to the previous cluster
	ctx := within(t, 2*trioWait)
	for _, name := range trioHosts {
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
	c.witnessLeads(t, "n1")
	// A join reloads HAProxy, and scenarios compare its process ids.
	edge{t, c.Bed}.until("HAProxy's old workers to exit", func() error {
		for _, h := range []string{"n1", "n2"} {
			if workers := c.pids(t, h).Workers; len(workers) != 1 {
				return fmt.Errorf("%s has the workers %v", h, workers)
			}
		}
		return nil
	})
}

// journey: the cluster serves clients on every node, and says of itself what
// an operator wants to know.
func (c *trio) journey(t *testing.T) {
	// What was never written is missed: the check after each step is one.
	if lost, err := c.LostCommits(within(t, trioWait), "n1", []testbed.Write{{ID: -1}}); err != nil || !slices.Equal(lost, []int64{-1}) {
		t.Errorf("a row that nobody wrote is not missed: %v, %v", lost, err)
	}
	for _, h := range []string{"n1", "n2"} {
		c.RequireNoClientErrors(t, c.writer(t, h))
		c.ReplicaSession(t, h)
		c.psqlByName(t, h)
	}
	for _, h := range trioHosts {
		c.witnessLeads(t, h)
		s := c.AwaitStatus(t, h, "nothing to do", func(s api.Status) bool { return s.Health == api.Healthy && len(s.ToDo)+len(s.Problems) == 0 })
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
		edge{t, c.Bed}.statusSays(h, int(api.Healthy), "HEALTHY: the loss of any one node is survivable now")
	}
}

// witnessLeads waits until etcd is led from the witness, where no data node's
// loss and no cut between the two can stop it.
func (c *trio) witnessLeads(t *testing.T, host string) {
	t.Helper()
	c.AwaitStatus(t, host, "the witness to lead etcd", func(s api.Status) bool {
		return s.Health == api.Healthy && trioMember(t, s, "witness").EtcdLeader
	})
}

// psqlByName connects as people do: psql, by the node's name, verify-full.
func (c *trio) psqlByName(t *testing.T, host string) {
	t.Helper()
	ca := c.Host(host).Path("/var/lib/pgha/pki/ca.crt")
	cmd := c.Lab.Command(within(t, trioWait), "psql", "-X", "-A", "-t", "-c", "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
		fmt.Sprintf("host=%s hostaddr=%s port=5432 user=%s dbname=%s sslmode=verify-full sslrootcert=%s", host, c.Addr(host), testbed.AppUser, testbed.AppDatabase, ca))
	cmd.Env = append(cmd.Env, "PGPASSWORD="+c.password(t))
	out, err := cmd.CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != "t" {
		t.Errorf("psql to %s with verify-full: %v: %s", host, err, out)
	}
}

// password is the application's.
func (c *trio) password(t *testing.T) string {
	t.Helper()
	cfg, err := testbed.AppConfig(c.Lab, nil, c.Addr("n1"), 5432)
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Password
}

// trioState is what a fault that needs no failover must leave as it is.
type trioState struct {
	leader   string
	timeline int
	data     map[string]trioPIDs
}

func (c *trio) state(t *testing.T) trioState {
	t.Helper()
	s := c.AwaitHealthy(t)
	return trioState{
		leader: s.Leader, timeline: trioMember(t, s, s.Leader).Timeline,
		data: map[string]trioPIDs{"n1": c.pids(t, "n1"), "n2": c.pids(t, "n2")},
	}
}

// sameReign fails unless the primary and its timeline are as before.
func (c *trio) sameReign(t *testing.T, before trioState) trioState {
	t.Helper()
	now := c.state(t)
	if now.leader != before.leader || now.timeline != before.timeline {
		t.Errorf("there was a failover: from %s on timeline %d to %s on timeline %d", before.leader, before.timeline, now.leader, now.timeline)
	}
	return now
}

// session is a client's transaction, held open through HAProxy. What it returns
// commits it and hangs up.
func (c *trio) session(t *testing.T, host string) func() {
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

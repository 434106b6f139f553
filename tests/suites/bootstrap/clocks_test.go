//go:build full

package bootstrap

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

const oneDay = 24 * time.Hour

// clockCluster is a cluster whose hosts have clocks of their own.
type clockCluster struct{ *clustertest.Cluster }

// newClockCluster runs init under a fast clock, and joins the other nodes after its correction.
func newClockCluster(t *testing.T) clockCluster {
	t.Helper()
	c := clockCluster{clustertest.NewEmpty(t, bin, lab.OwnClocks)}
	c.Setup(t, func(t *testing.T) {
		ctx := timeoutCtx(t, 2*stepTimeout)
		clustertest.Must(t, c.AddHosts(ctx, clusterHosts...))
		c.setClocks(t, 2*time.Hour, "n1")
		tokens, err := c.Init(ctx, "n1", clustertest.TolerantProfile)
		clustertest.Must(t, err)
		c.setClocks(t, 0, "n1")
		c.awaitPsql(t, "n1")
		c.MustJoin(t, "n2", tokens.Data.Token)
		c.MustJoin(t, "witness", tokens.Witness.Token, "--witness")
		clustertest.Must(t, c.CreateApp(ctx, "n1"))
	})
	return c
}

func (c clockCluster) setClocks(t *testing.T, offset time.Duration, hosts ...string) {
	t.Helper()
	for _, h := range hosts {
		clustertest.Must(t, c.Host(h).SetClock(offset))
	}
}

func (c clockCluster) awaitPsql(t *testing.T, host string) {
	t.Helper()
	ctx := timeoutCtx(t, stepTimeout)
	clustertest.Must(t, testbed.Until(ctx, "pgha psql on "+host, func() error {
		_, err := c.Pgha(ctx, host, "psql", "-Xc", "SELECT txid_current()")
		return err
	}))
}

func (c clockCluster) serials(t *testing.T, host string) (serials string) {
	t.Helper()
	for _, role := range cluster.RoleData.Roles() {
		b, err := clustertest.PKI(c.Bed, host).Bundle(role)
		clustertest.Must(t, err)
		serials += fmt.Sprintf("%s=%x ", role, b.Leaf.SerialNumber)
	}
	return serials
}

// keepsCertificates runs f, which must not make the host replace a certificate.
func (c clockCluster) keepsCertificates(t *testing.T, host string, f func()) {
	t.Helper()
	before := c.serials(t, host)
	f()
	if after := c.serials(t, host); after != before {
		t.Errorf("%s replaced valid certificates: %s, before %s", host, after, before)
	}
}

// awaitAdvice waits until status on each host puts the advice first, and says nothing that is false for nodes that run.
func (c clockCluster) awaitAdvice(t *testing.T, advice string, survives bool) {
	t.Helper()
	for _, h := range clusterHosts {
		s := c.AwaitStatus(t, h, "the advice "+advice, func(s api.Status) bool {
			all := strings.Join(s.ToDo, "\n")
			return all != "" && strings.Contains(s.ToDo[0], advice) && s.Survives == survives &&
				!strings.Contains(all, "recover quorum") && !strings.Contains(all, "start the host")
		})
		t.Logf("%s: %s: %s: %q", h, s.Health, s.Verdict, s.ToDo)
	}
}

func TestWrongClock(t *testing.T) {
	c := newClockCluster(t)
	c.Step(t, "primary an hour ahead", func(t *testing.T, w *testbed.Writer) {
		primary := c.AwaitHealthy(t).Leader
		c.setClocks(t, time.Hour, primary)
		advice := "the clock of " + primary + " is 1h ahead of the majority"
		c.awaitAdvice(t, advice, true)
		c.MustFail(t, primary, []string{"cert", "renew"}, advice)
		c.MustFail(t, primary, []string{"token", "create"}, advice)
		c.AwaitCommit(t, w)
		c.setClocks(t, 0, primary)
		if leader := c.AwaitHealthy(t).Leader; leader != primary {
			t.Errorf("the steps caused a failover to %s", leader)
		}
	})
	c.Step(t, "replica starts two years ahead", func(t *testing.T, w *testbed.Writer) {
		c.restartReplicaAt(t, w, 730*oneDay, "730 days ahead of")
	})
}

func (c clockCluster) restartReplicaAt(t *testing.T, w *testbed.Writer, offset time.Duration, described string) {
	t.Helper()
	replica := clustertest.OtherDataNode(c.AwaitHealthy(t).Leader)
	advice := "the clock of " + replica + " is " + described + " the majority"
	c.keepsCertificates(t, replica, func() {
		clustertest.Must(t, c.PowerOff(replica))
		c.setClocks(t, offset, replica)
		clustertest.Must(t, c.PowerOn(timeoutCtx(t, stepTimeout), replica))
		c.awaitAdvice(t, advice, false)
		c.AwaitFinding(t, replica, "clock-offset", doctor.Critical, advice)
		c.AwaitFinding(t, replica, "quorum", doctor.Critical, advice)
		c.AwaitFinding(t, "witness", "members", doctor.Critical, replica+" runs", advice)
		c.AwaitCommit(t, w)
		c.setClocks(t, 0, replica)
		c.AwaitHealthy(t)
	})
}

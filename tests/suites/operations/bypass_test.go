//go:build full

package operations

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/wait"
)

func TestBypass(t *testing.T) {
	c := clustertest.Shared(t, bin)
	c.Scenario(t, "addresses", func(t *testing.T) { checkBypassedAddresses(t, c) })
	c.Scenario(t, "sessions survive", func(t *testing.T) { checkBypassedSessionsSurvive(t, c) })
	c.Scenario(t, "firewalls", func(t *testing.T) { checkBypassFirewalls(t, c) })
	c.Scenario(t, "members are not tracked", func(t *testing.T) { checkMembersUntracked(t, c) })
	c.Scenario(t, "pooled", func(t *testing.T) { checkPooledBypassSurvives(t, c) })
}

// TestBypassOnFencedPrimary has its own cluster, so that the scenarios on the shared one never follow a partition.
func TestBypassOnFencedPrimary(t *testing.T) {
	c := clustertest.New(t, bin)
	c.Scenario(t, "sessions end", func(t *testing.T) { checkBypassedSessionsEnd(t, c) })
}

// isBypassed reports whether PostgreSQL sees the session's own address. The session must work.
func isBypassed(t *testing.T, conn *pgx.Conn) bool {
	t.Helper()
	var seen string
	ctx := clustertest.Within(t, clustertest.Timeout)
	clustertest.Must(t, conn.QueryRow(ctx, "SELECT host(inet_client_addr())", pgx.QueryExecModeSimpleProtocol).Scan(&seen))
	return seen == hostOf(conn.PgConn().Conn())
}

// awaitRoute returns a new session once new sessions do, or do not, bypass HAProxy.
func awaitRoute(t *testing.T, c *clustertest.Cluster, host string, port uint16, bypassed bool) (conn *pgx.Conn) {
	t.Helper()
	wait.Until(t, fmt.Sprintf("port %d of %s is bypassed: %t", port, host, bypassed), func() bool {
		if conn != nil {
			clustertest.Must(t, conn.Close(t.Context()))
		}
		conn = c.Session(t, host, port)
		return isBypassed(t, conn) == bypassed
	})
	return conn
}

// connects reports whether a client's connection is accepted. A dropped packet gives no answer, so it waits only briefly.
func connects(t *testing.T, c *clustertest.Cluster, host string, port string) bool {
	t.Helper()
	conn, err := c.Lab.Dial(clustertest.Within(t, 3*time.Second), "tcp", net.JoinHostPort(c.Addr(host), port))
	return err == nil && conn.Close() == nil
}

func nft(t *testing.T, c *clustertest.Cluster, host, command string) string {
	t.Helper()
	out, err := c.Host(host).Run(t.Context(), "/usr/sbin/nft", command)
	clustertest.Must(t, err)
	return out
}

func checkBypassedAddresses(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	awaitRoute(t, c, primary, 5432, true)
	awaitRoute(t, c, primary, 5433, false)
	awaitRoute(t, c, clustertest.OtherDataNode(primary), 5432, false)
	if connects(t, c, primary, "5442") {
		t.Error("a client reaches PostgreSQL's own port")
	}
	c.MustRun(t, primary, "config", "set", "--yes", "pooler=transaction", "direct_port=5434")
	awaitRoute(t, c, primary, 5434, true)
	awaitRoute(t, c, primary, 5432, false)
	// The client's own address would not match this rule.
	rule := "hostssl all nobody " + c.Addr(primary) + "/32 reject"
	c.MustRun(t, primary, "config", "set", "--yes", "pooler=off", "hba+="+rule)
	awaitRoute(t, c, primary, 5434, false)
	c.MustRun(t, primary, "config", "set", "--yes", "direct_port=off", "hba-="+rule)
	awaitRoute(t, c, primary, 5432, true)
}

func checkBypassedSessionsSurvive(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	bypassed := awaitRoute(t, c, primary, 5432, true)
	c.MustRun(t, primary, "config", "set", "--yes", "bypass=off")
	proxied := awaitRoute(t, c, primary, 5432, false)
	c.AwaitFinding(t, primary, "bypass", doctor.Note, "HAProxy")
	c.MustRun(t, primary, "upgrade", "--restart")
	c.AwaitHealthy(t)
	// A bypassed session ends about 10 s after the daemon has stopped renewing its lease.
	_, err := bypassed.Exec(clustertest.Within(t, clustertest.Timeout), "SELECT pg_sleep(25)")
	clustertest.Must(t, err)
	c.MustRun(t, primary, "config", "set", "--yes", "bypass=on")
	awaitRoute(t, c, primary, 5432, true)
	if !isBypassed(t, bypassed) || isBypassed(t, proxied) {
		t.Error("a session has changed its route")
	}
	nft(t, c, primary, "delete table inet pgha_bypass")
	awaitRoute(t, c, primary, 5432, true)
}

// checkBypassFirewalls adds another firewall that knows only the port that clients use.
func checkBypassFirewalls(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	client := hostOf(awaitRoute(t, c, primary, 5432, true).PgConn().Conn())
	nft(t, c, primary, "add table inet other { chain input { type filter hook input priority 10; ip saddr "+client+
		" tcp dport != 5432 drop; }; }")
	defer nft(t, c, primary, "delete table inet other")
	awaitRoute(t, c, primary, 5432, true)
	nft(t, c, primary, "add rule inet other input ip saddr "+client+" tcp dport 5432 drop")
	if connects(t, c, primary, "5432") {
		t.Error("a client passes a firewall that refuses port 5432")
	}
}

// checkMembersUntracked counts the packets between the nodes that would need an entry in the connection tracking table.
func checkMembersUntracked(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	conn := awaitRoute(t, c, primary, 5432, true)
	peers := "ip daddr { " + c.Addr(clustertest.OtherDataNode(primary)) + ", " + c.Addr("witness") + " } meta l4proto { tcp, udp }"
	nft(t, c, primary, "add table inet observer { counter tracked {}; counter sent {}; chain output { type filter hook output priority 0; "+
		peers+" counter name sent; "+peers+" ct state != untracked counter name tracked; }; }")
	defer nft(t, c, primary, "delete table inet observer")
	wait.Until(t, "replication and the quorum use no tracked connection", func() bool {
		nft(t, c, primary, "reset counters table inet observer")
		_, err := conn.Exec(t.Context(), "SELECT pg_current_xact_id(), pg_sleep(1)")
		clustertest.Must(t, err)
		return !strings.Contains(nft(t, c, primary, "list counter inet observer sent"), "packets 0 ") &&
			strings.Contains(nft(t, c, primary, "list counter inet observer tracked"), "packets 0 ")
	})
}

// checkBypassedSessionsEnd cuts the primary off from the other nodes. Its clients can still reach it, and must not wait for ever.
func checkBypassedSessionsEnd(t *testing.T, c *clustertest.Cluster) {
	primary := c.AwaitHealthy(t).Leader
	peers := []string{clustertest.OtherDataNode(primary), "witness"}
	// The server's reply is lost, no packet is due, and the client's next query is lost.
	queries := []string{"SELECT pg_sleep(4)", "SELECT pg_sleep(600)", "SELECT 1"}
	ended := make(chan error)
	for _, query := range queries {
		conn := awaitRoute(t, c, primary, 5432, true)
		clustertest.Must(t, conn.PgConn().Conn().(*tls.Conn).NetConn().(*net.TCPConn).SetKeepAlive(false))
		go func() {
			ctx, err := clustertest.Within(t, clustertest.Timeout), error(nil)
			for err == nil {
				_, err = conn.Exec(ctx, query)
			}
			ended <- err
		}()
	}
	cutAt := time.Now()
	for _, peer := range peers {
		clustertest.Must(t, c.Lab.Cut(primary, peer))
	}
	for range queries {
		err := <-ended
		t.Logf("after %s: %v", time.Since(cutAt).Round(100*time.Millisecond), err)
		if pgconn.Timeout(err) {
			t.Errorf("a session on the fenced primary did not end: %v", err)
		}
	}
	for _, peer := range peers {
		clustertest.Must(t, c.Lab.Heal(primary, peer))
	}
	awaitRoute(t, c, c.AwaitHealthy(t).Leader, 5432, true)
}

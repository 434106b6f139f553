//go:build full && extended

package operations

import (
	"net/http"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
)

// TestBrokenPaths breaks the path between the data nodes in several ways, while all daemons run.
func TestBrokenPaths(t *testing.T) {
	c := clustertest.Shared(t, bin)
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	toPrimary, fromPrimary := "ip daddr "+c.Addr(primary), "ip saddr "+c.Addr(primary)
	addRule := func(host, hook, rule string) {
		nft(t, c, host, "table ip broken { chain "+strings.Fields(hook)[2]+" { type "+hook+" priority 50; "+rule+"; }; }")
	}
	ip := func(host, args string) {
		_, err := c.Host(host).Run(t.Context(), "ip", strings.Fields(args)...)
		clustertest.Must(t, err)
	}
	awaitAdvice := func(text string) {
		t.Helper()
		c.AwaitStatus(t, primary, text, func(s api.Status) bool {
			advice := strings.Join(s.ToDo, "\n")
			return strings.Contains(advice, text) && !strings.Contains(advice, "start the host")
		})
	}
	repair := func() {
		nft(t, c, replica, "delete table ip broken")
		c.AwaitProbe(t, replica, "/lb", http.StatusOK)
		c.AwaitHealthy(t)
	}

	t.Log("PostgreSQL's port is blocked for new connections, and replication continues")
	addRule(replica, "filter hook output", toPrimary+" tcp dport 5442 tcp flags syn drop")
	client, err := c.Lab.Dial(t.Context(), "tcp", c.Addr(replica)+":5432")
	clustertest.Must(t, err)
	defer client.Close()
	c.AwaitFinding(t, "witness", "network", doctor.Critical, "let TCP 5442 through from "+replica)
	c.AwaitProbe(t, replica, "/lb", http.StatusServiceUnavailable)
	c.AwaitProbe(t, replica, "/lb/ro", http.StatusOK)
	c.AwaitProbe(t, primary, "/lb", http.StatusOK)
	awaitAdvice("on TCP port 5442")
	repair()

	t.Log("the API's port is blocked")
	addRule(replica, "filter hook input", fromPrimary+" tcp dport 8432 drop")
	awaitAdvice("TCP port 8432 is blocked")
	c.AwaitFinding(t, primary, "members", doctor.Critical, "pgha runs on "+replica, "let TCP 8432 through")
	addRule(replica, "filter hook input", fromPrimary+" tcp dport 2380 tcp flags syn drop")
	awaitAdvice("it answers witness")
	repair()

	t.Log("NAT changes the source address")
	addRule(replica, "nat hook postrouting", toPrimary+" tcp flags syn snat to "+c.Lab.SpareAddr().String())
	c.AwaitFinding(t, "witness", "network", doctor.Critical, "wrong source address", "from "+replica+" to "+primary+" from NAT")
	repair()

	t.Log("large packets are lost")
	for host, other := range map[string]string{primary: replica, replica: primary} {
		ip(other, "link set eth0 gso_max_segs 1") // the rule sees packets as a wire would
		addRule(host, "filter hook input", "ip saddr "+c.Addr(other)+" meta length > 1400 drop")
	}
	c.AwaitProbe(t, replica, "/lb", http.StatusServiceUnavailable)
	awaitAdvice(api.LargePacketsLost)
	c.AwaitFinding(t, primary, "members", doctor.Critical, "pgha runs on "+replica, "lower the MTU")
	for _, host := range []string{primary, replica} {
		ip(host, "link set eth0 mtu 1400")
	}
	c.AwaitHealthy(t)
	nft(t, c, primary, "delete table ip broken")
	repair()
	for _, host := range []string{primary, replica} {
		ip(host, "link set eth0 mtu 1500 gso_max_segs 65535")
	}
}

//go:build full && extended

package hostevents

import (
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

const (
	balancerAddr = "127.0.0.100" // only a name in the certificates
	pauseLength  = 9 * time.Second
)

type azureCluster struct {
	*clustertest.Cluster
	metadata map[string]*metadataStandIn
}

func newAzureCluster(t *testing.T, profile string) *azureCluster {
	r := &azureCluster{Cluster: clustertest.NewEmpty(t, bin), metadata: map[string]*metadataStandIn{}}
	r.Setup(t, func(t *testing.T) {
		r.Create(t, "--profile", profile, "--san", balancerAddr)
		for _, h := range r.Lab.Hosts() {
			r.metadata[h.Name()] = startMetadata(t, h)
		}
		r.RunDoctor(t, "n1")
		for host, m := range r.metadata {
			if requests, _ := m.received(); requests > 0 {
				t.Fatalf("%s sent %d requests before the opt-in", host, requests)
			}
		}
		r.MustRun(t, "n1", "config", "set", "--yes", "host_events=azure")
	})
	return r
}

// pauseAfterNotice returns the longest time without a commit of any client, from the notice until the pause has ended.
func (r *azureCluster) pauseAfterNotice(t *testing.T, host string) (longest time.Duration) {
	b := startBalancer(t, r.Cluster)
	ca, err := r.CA("n1")
	clustertest.Must(t, err)
	var writers []*testbed.Writer
	for range 2 { // one through each node
		w := testbed.NewWriter(t.Context(), b, ca, r.NextID(), balancerAddr)
		t.Cleanup(func() { w.Stop() })
		r.AwaitCommit(t, w)
		writers = append(writers, w)
	}
	_, approved := r.metadata[host].received()
	r.metadata[host].announce(host, "Platform", 10*time.Minute)
	r.AwaitStatus(t, host, "the preparation", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.HostEvent != nil && m.HostEvent.Prepared })
	})
	before := r.AwaitHealthy(t)
	const timelineSQL = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)"
	timeline := r.Query(t, before.Leader, timelineSQL)
	clustertest.AwaitTrue(t, "no session through "+host, func() bool { return b.addSessions(host, 0) == 0 })
	r.metadata[host].announce(host, "Platform", 0)

	resume := r.freeze(t, host)
	start := time.Now()
	clustertest.Must(t, r.Session(t, before.Leader, 5433).Ping(clustertest.Within(t, clustertest.Timeout)))
	for done := false; !done; done = time.Since(start) >= pauseLength {
		for _, w := range writers {
			r.AwaitCommit(t, w)
		}
	}
	resume()

	after := r.endEvents(t)
	if after.Leader != before.Leader || r.Query(t, after.Leader, timelineSQL) != timeline {
		t.Errorf("the pause caused a failover: %s", testbed.FormatMembers(after))
	}
	if _, now := r.metadata[host].received(); !slices.Equal(now, approved) {
		t.Errorf("a single platform event was approved: %v", now)
	}
	for _, w := range writers {
		writes := w.Stop()
		wait, from, _ := testbed.LongestOutage(writes)
		t.Logf("longest wait %s, at %+.1f s from the pause; %d errors", wait, from.Sub(start).Seconds(), len(testbed.Failed(writes)))
		longest, r.Writes = max(longest, wait), append(r.Writes, writes...)
	}
	r.RequireNoLostCommits(t)
	return longest
}

func (r *azureCluster) noticesOnBothNodes(t *testing.T) {
	primary := r.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	m, session := r.metadata[replica], r.Session(t, replica, 5432)
	r.metadata[primary].announce("other", "User", time.Minute)
	m.announce(replica, "Platform", 10*time.Minute)
	r.awaitEvent(t, primary, "this node is not interrupted")
	r.AwaitProbe(t, replica, "/lb/ro", http.StatusServiceUnavailable)
	r.metadata[primary].announce(primary, "Platform", 12*time.Minute)
	r.awaitEvent(t, primary, "waiting for the event of "+replica)
	r.AwaitProbe(t, primary, "/lb", http.StatusOK)
	r.awaitApproval(t, replica, "Platform-"+replica)
	if session.Ping(clustertest.Within(t, clustertest.Timeout)) == nil {
		t.Error("the idle session through the replica is still open")
	}
	if _, approvals := r.metadata[primary].received(); len(approvals) > 0 {
		t.Errorf("the later node approved %v", approvals)
	}
	r.metadata[primary].respond(http.StatusOK, noEvents)

	// The notice outlasts a restart of the daemon and unusable responses.
	clustertest.Must(t, r.Kill(replica))
	_ = r.WaitExit(clustertest.Within(t, clustertest.Timeout), replica) // reports the signal
	m.respond(http.StatusTooManyRequests, noEvents)
	clustertest.Must(t, r.Run(t.Context(), replica))
	polled := func() bool { requests, _ := m.received(); return requests >= 2 }
	clustertest.AwaitTrue(t, "a response with 429", polled)
	m.respond(http.StatusOK, "<html>")
	clustertest.AwaitTrue(t, "an unreadable response", polled)
	r.awaitEvent(t, replica, "new clients avoid "+replica)
	r.AwaitProbe(t, replica, "/lb", http.StatusServiceUnavailable)
	r.AwaitProbe(t, replica, "/live", http.StatusOK)

	// HAProxy alone returns the node to the pool when the other node's /lb fails.
	clustertest.Must(t, r.Lab.CutPort(8405))
	r.AwaitProbe(t, replica, "/lb", http.StatusOK)
	clustertest.Must(t, r.Lab.HealPort(8405))
	if s := r.endEvents(t); s.Leader != primary {
		t.Errorf("the primary moved to %s", s.Leader)
	}
}

func (r *azureCluster) freeze(t *testing.T, host string) (resume func()) {
	signal := func(sig syscall.Signal) {
		_, err := r.Host(host).SignalAll(func(lab.Proc) bool { return true }, sig)
		clustertest.Must(t, err)
	}
	clustertest.Must(t, r.Lab.Isolate(host))
	signal(syscall.SIGSTOP)
	return func() {
		clustertest.Must(t, r.Lab.Rejoin(host))
		signal(syscall.SIGCONT)
	}
}

// endEvents withdraws all events. Azure reports a cancelled event and a finished one alike.
func (r *azureCluster) endEvents(t *testing.T) api.Status {
	for _, m := range r.metadata {
		m.respond(http.StatusOK, noEvents)
	}
	r.AwaitStatus(t, "n1", "no host event", func(s api.Status) bool { return len(s.HostEventLines()) == 0 })
	r.AwaitProbe(t, "n1", "/lb", http.StatusOK)
	r.AwaitProbe(t, "n2", "/lb", http.StatusOK)
	return r.AwaitHealthy(t)
}

func (r *azureCluster) awaitEvent(t *testing.T, host, text string) {
	t.Helper()
	r.AwaitStatus(t, host, text, func(s api.Status) bool { return strings.Contains(strings.Join(s.HostEventLines(), "\n"), text) })
}

func (r *azureCluster) awaitApproval(t *testing.T, host, id string) {
	t.Helper()
	clustertest.AwaitTrue(t, "the approval of "+id, func() bool { _, ids := r.metadata[host].received(); return slices.Contains(ids, id) })
}

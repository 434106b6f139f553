//go:build full && extended

package notify

import (
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
)

// TestNotificationsWithSites cuts the link, and then loses the first site. Both sites reach the target.
func TestNotificationsWithSites(t *testing.T) {
	const remoteHost = "r1"
	localHosts := []string{"n1", "n2", "witness"}
	r := newNotifyCluster(t)
	r.JoinSite(t, "n1", remoteHost, "west", 80*time.Millisecond)
	r.MustRun(t, "n1", r.addArgs(t, "webhook", "webhook")...)
	r.MustRun(t, "n1", "notify", "test")
	for _, host := range localHosts {
		clustertest.Must(t, r.Lab.Cut(host, remoteHost))
	}
	cut := time.Now()
	r.awaitMessage(t, "webhook", "PROBLEM", "site main does not answer", "Reported by r1")
	r.awaitMessage(t, "webhook", "PROBLEM", "r1 does not answer", "Reported by n1")

	for _, host := range localHosts {
		clustertest.Must(t, r.PowerOff(host))
	}
	silent := time.Since(cut)
	r.MustRun(t, remoteHost, "site", "move", "--yes", "--allow-data-loss")
	if f := r.awaitMessage(t, "webhook", "FAILOVER: r1").Failover; f.Lossless || f.Seconds < silent.Seconds() {
		t.Errorf("the first site was silent for %s before the move: %+v", silent, f)
	}
	r.awaitMessage(t, "webhook", "RESOLVED", "r1 accepts writes")
}

//go:build full && extended

package notify

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
)

func TestNotifications(t *testing.T) {
	r := newNotifyCluster(t)
	r.addTargets(t)
	old := r.AwaitHealthy(t).Leader
	survivor := clustertest.OtherDataNode(old)
	r.AwaitProbe(t, survivor, "/healthy", http.StatusOK)

	clustertest.Must(t, r.PowerOff(old))
	start := time.Now()
	f := r.awaitMessage(t, "webhook", "FAILOVER: "+survivor).Failover
	t.Logf("the message arrived %s after the power cut", time.Since(start))
	if f.From != old || !f.Lossless || f.Drill || time.Since(start).Seconds()-f.Seconds > 10 {
		t.Errorf("after %s: %+v", time.Since(start), f)
	}
	for _, target := range []string{"teams", "slack", "ntfy", "mail"} {
		r.awaitMessage(t, target, "No acknowledged commit was lost.")
	}
	r.AwaitProbe(t, survivor, "/healthy", http.StatusServiceUnavailable)
	r.AwaitFinding(t, survivor, "notifications", doctor.Warning, "broken", "500")

	// The last node restarts without a quorum, so the targets and the queue come from its disk.
	clustertest.Must(t, r.Lab.Isolate("witness"))
	r.restartDaemon(t, survivor)
	r.mu.Lock()
	r.repaired = true
	r.mu.Unlock()
	r.awaitMessage(t, "broken", "FAILOVER")
	r.awaitMessage(t, "webhook", "PROBLEM", "quorum_lost")
	r.awaitMessage(t, "mail", "PROBLEM")
	clustertest.AwaitTrue(t, "the saved history", func() bool {
		text, _ := os.ReadFile(r.Host(survivor).Path("/var/lib/pgha/notifications.json"))
		return strings.Contains(string(text), `"outage"`) && strings.Contains(string(text), `"webhook":{"delivered"`)
	})

	r.restartDaemon(t, survivor)
	clustertest.Must(t, r.Lab.Rejoin("witness"))
	clustertest.Must(t, r.PowerOn(t.Context(), old))
	r.awaitMessage(t, "webhook", "RESOLVED", "quorum_lost")
	r.AwaitProbe(t, old, "/healthy", http.StatusOK)
	for _, wants := range [][]string{{"FAILOVER: " + survivor}, {"PROBLEM", "quorum_lost"}, {"RESOLVED", "quorum_lost"}} {
		if got := r.received("webhook", wants...); len(got) != 1 {
			t.Errorf("want one message with %v, got %q", wants, got)
		}
	}
	r.requireNoSecret(t)
}

func (r *notifyCluster) addTargets(t *testing.T) {
	r.startSMTP(t)
	mail := func(port, password string, more ...string) []string {
		return append([]string{"notify", "add", "mail", "--smtp", r.Addr("receiver") + port, "--from", "db@example.com",
			"--to", "ops@example.com", "--user", "db", "--password-file", r.file(t, "password", password)}, more...)
	}
	trust := "--ca-file=" + r.dir + "/cert"
	r.MustFail(t, "n1", mail(":587", targetSecret), "unknown CA")
	r.MustFail(t, "n1", mail(":587", "wrong", trust), "535")
	r.MustFail(t, "n1", r.addArgs(t, "webhook", "broken"), "not added", "500")
	r.MustFail(t, "witness", []string{"notify", "list"}, "witness")
	r.AwaitFinding(t, "n1", "notifications", doctor.Note, "no notification target")
	r.MustRun(t, "n1", mail(":465", targetSecret, trust)...)
	r.MustFail(t, "n1", mail(":587", targetSecret, trust), "exists")
	r.MustRun(t, "n1", "notify", "remove", "--yes", "mail")
	r.MustRun(t, "n1", mail(":587", targetSecret, trust)...)
	for _, kind := range []string{"teams", "slack", "ntfy", "webhook", "ping"} {
		r.MustRun(t, "n1", r.addArgs(t, kind, kind, "--no-test")...)
	}
	r.awaitMessage(t, "ping", "GET")
	r.MustRun(t, "n1", "notify", "test")
	r.awaitMessage(t, "mail", "TEST from n2")
	r.MustRun(t, "n2", r.addArgs(t, "webhook", "silent", "--no-test")...)
	r.MustRun(t, "n2", r.addArgs(t, "webhook", "broken", "--no-test")...)
	r.MustFail(t, "n2", []string{"notify", "test", "broken"}, "not every test message")
}

func (r *notifyCluster) restartDaemon(t *testing.T, host string) {
	clustertest.Must(t, r.Kill(host))
	_ = r.WaitExit(clustertest.Within(t, clustertest.Timeout), host) // reports the signal
	clustertest.Must(t, r.Run(t.Context(), host))
}

func (r *notifyCluster) requireNoSecret(t *testing.T) {
	text := r.MustRun(t, "n1", "notify", "list")
	t.Log(text)
	text += r.MustRun(t, "n1", "events")
	for _, host := range []string{"n1", "n2", "witness"} {
		files, _ := r.Host(host).Run(t.Context(), "grep", "-rls", targetSecret, "/var/lib/pgha", "/var/log/pgha", "/etc/pgha")
		if files != "" || strings.Contains(text+r.Stderr(host), targetSecret) {
			t.Errorf("the secret is in the output or the files of %s: %s", host, files)
		}
	}
}

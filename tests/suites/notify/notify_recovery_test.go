//go:build full && extended

package notify

import (
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
)

func TestNotifyTargetsAfterRecovery(t *testing.T) {
	r := newNotifyCluster(t)
	clustertest.Must(t, r.AddHosts(t.Context(), "copy", "new1", "new2"))
	r.EnableBackups(t)
	r.MustRun(t, "n1", r.addArgs(t, "webhook", "webhook")...)
	r.MustRun(t, "n1", "rotate", "passwords", "--yes")
	r.MustRun(t, "n1", "switchover", "--yes")
	r.AwaitHealthy(t)
	key := r.RecoveryKeyFile(t, "n1")

	_, err := r.Restore(clustertest.Within(t, 2*clustertest.Timeout), "copy", key, "--as", "staging")
	clustertest.Must(t, err)
	if list := r.MustRun(t, "copy", "notify", "list", "--json"); strings.TrimSpace(list) != "[]" {
		t.Errorf("the staging copy has targets: %s", list)
	}
	if got := r.received("webhook"); len(got) != 1+len(r.received("webhook", "Weekly summary")) {
		t.Errorf("planned work sent messages: %q", got)
	}
	for _, host := range []string{"copy", "witness", "n1", "n2"} {
		clustertest.Must(t, r.PowerOff(host))
	}
	_, err = r.Restore(clustertest.Within(t, 3*clustertest.Timeout), "new1", key)
	clustertest.Must(t, err)
	r.MustJoin(t, "new2", r.JoinToken(t, "new1", "token", "create", "--json"))
	r.MustRun(t, "new2", "notify", "test")
	r.awaitMessage(t, "webhook", "TEST from new2")
}

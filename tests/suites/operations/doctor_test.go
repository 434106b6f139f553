//go:build full

package operations

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// testDoctor checks that pgha doctor reports nothing on a healthy cluster, then injects faults that it must find.
func (r *testRig) testDoctor(t *testing.T) {
	r.Scenario(t, "the doctor finds nothing in a healthy cluster", func(t *testing.T) {
		for _, host := range []string{"n1", "witness"} {
			r.AwaitNoFindings(t, host)
		}
	})
	r.Step(t, "the doctor finds what is set wrong", func(t *testing.T, _ *testbed.Writer) {
		s := r.AwaitHealthy(t)
		r.MustRun(t, "n1", "pause")
		r.AwaitFinding(t, "witness", "paused", doctor.Warning, "pgha resume")
		r.MustRun(t, "n1", "resume")

		r.MustRun(t, "n1", "psql", "-c", "SELECT pg_create_physical_replication_slot('forgotten', true)")
		r.MustRun(t, "n1", "psql", "-c", "ALTER SYSTEM SET log_min_duration_statement = 4711")
		r.MustRun(t, "n1", "psql", "-c", "SELECT pg_reload_conf()")
		r.AwaitFinding(t, "n2", "settings-foreign", doctor.Note, "log_min_duration_statement", "ALTER SYSTEM")
		r.MustRun(t, "n1", "psql", "-c", "ALTER SYSTEM RESET log_min_duration_statement")
		r.MustRun(t, "n1", "psql", "-c", "SELECT pg_reload_conf()")
		r.MustRun(t, "n1", "psql", "-c", "SELECT pg_drop_replication_slot('forgotten')")

		// The rule also rejects the members' own HAProxies, and therefore all clients.
		r.MustRun(t, "n1", "config", "set", "--yes", "hba+=hostssl all all all reject")
		r.AwaitFinding(t, "witness", "pg-hba", doctor.Critical, "refuses all clients", "rejects them")
		r.MustRun(t, "n1", "config", "unset", "--yes", "hba")

		replica := clustertest.OtherDataNode(s.Leader)
		dropRules := []string{"add table inet cut", "add chain inet cut in { type filter hook input priority -300 ; }",
			"add rule inet cut in ip saddr " + r.Addr(s.Leader) + " tcp dport 8008 drop"}
		for _, c := range dropRules {
			r.nft(t, replica, strings.Fields(c)...)
		}
		r.AwaitFinding(t, "witness", "network", doctor.Critical,
			s.Leader+" cannot reach "+replica+": Patroni (8008), although the reverse direction works", "let TCP 8008 through")
		r.nft(t, replica, "delete", "table", "inet", "cut")
		r.AwaitNoFindings(t, "n2")
	})
	r.Step(t, "the doctor finds a daemon that is down", func(t *testing.T, _ *testbed.Writer) {
		replica := clustertest.OtherDataNode(r.AwaitHealthy(t).Leader)
		if err := r.Kill(replica); err != nil {
			t.Fatal(err)
		}
		r.AwaitFinding(t, "witness", "members", doctor.Critical, "pgha on "+replica+" does not answer, but its host is up",
			"on "+replica+": pgha status")
		report := r.RunDoctor(t, replica)
		if first := report.Findings[0]; first.ID != "daemon" || !strings.Contains(first.Command, "pgha run") || len(report.Passed) < 10 {
			t.Errorf("on the host itself it does not say first why the daemon is down, or looks at little else:\n%s", clustertest.FormatReport(report))
		}
		if err := r.Run(timeoutCtx(t, time.Minute), replica); err != nil {
			t.Fatal(err)
		}
		r.AwaitNoFindings(t, replica)
	})
	r.Step(t, "the doctor finds who has taken ports", r.testPortConflicts)
	r.Scenario(t, "the doctor refuses unknown names", func(t *testing.T) {
		r.MustFail(t, "n1", []string{"doctor", "--node", "n9"}, `no member "n9"`, "n1, n2, witness")
		r.MustFail(t, "n1", []string{"doctor", "explain", "x"}, `no check "x"`)
	})
}

// testPortConflicts boots a replica on which another program has already bound pgha's ports.
func (r *testRig) testPortConflicts(t *testing.T, _ *testbed.Writer) {
	replica := clustertest.OtherDataNode(r.AwaitHealthy(t).Leader)
	if err := errors.Join(r.PowerOff(replica), r.Host(replica).PowerOn(t.Context())); err != nil {
		t.Fatal(err)
	}
	components := map[string]string{"5433": "haproxy", "5442": "postgres"}
	for port := range components {
		defer r.occupyPort(t, replica, ":"+port).Close() // pgha then recovers automatically
	}
	if err := r.Run(t.Context(), replica); err != nil {
		t.Fatal(err)
	}
	for port, component := range components {
		r.AwaitFinding(t, "witness", "ports", doctor.Critical, "port "+port+" is taken by ",
			component+" cannot start without it", "stop that program")
	}
}

// occupyPort listens on addr in the host's network namespace.
func (r *testRig) occupyPort(t *testing.T, host, addr string) (l net.Listener) {
	t.Helper()
	err := r.Host(host).InNetwork(func() (err error) {
		l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", addr)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func (r *testRig) nft(t *testing.T, host string, args ...string) {
	t.Helper()
	if out, err := r.Host(host).Command(timeoutCtx(t, waitTimeout), "nft", args...).CombinedOutput(); err != nil {
		t.Fatalf("nft %v on %s: %v: %s", args, host, err, out)
	}
}

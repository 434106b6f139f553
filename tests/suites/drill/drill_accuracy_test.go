//go:build full && extended

package drill

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestDrillAccuracy needs an idle machine.
func TestDrillAccuracy(t *testing.T) {
	r := drillCluster{clustertest.New(t, bin), 300 * time.Millisecond}
	r.runFaults(t, api.DrillSwitchover, api.DrillCrash, api.DrillIsolate, api.DrillWatch)
}

func TestDrillVariants(t *testing.T) {
	r := drillCluster{clustertest.New(t, bin), 5 * time.Second}
	r.Scenario(t, "isolation_ends_without_daemon", r.testKilledDaemon)
	for _, change := range [][2]string{
		{"pooler=transaction", "pooler=off"}, {"strict=on", "strict=off"},
		{"profile=wide", "profile=fast"}, {"profile=instant", "profile=fast"},
	} {
		r.Scenario(t, change[0], func(t *testing.T) {
			r.MustRun(t, "n1", "config", "set", "--yes", change[0])
			r.testFault(t, api.DrillIsolate)
			r.MustRun(t, "n1", "config", "set", "--yes", change[1])
		})
	}
	for _, fault := range []string{api.DrillIsolate, api.DrillWatch} {
		r.Scenario(t, "floating_"+fault, func(t *testing.T) { r.testFloating(t, fault) })
	}
	r.Scenario(t, "strict_power_cut", func(t *testing.T) {
		r.MustRun(t, "n1", "config", "set", "--yes", "strict=on")
		r.testFault(t, api.DrillWatch)
		r.MustRun(t, "n1", "config", "set", "--yes", "strict=off")
	})
	r.Scenario(t, "async=on", func(t *testing.T) {
		r.MustRun(t, "n1", "config", "set", "--yes", "async=on")
		_, replica := r.roles(t)
		if report := r.drill(t, replica, nil, "--fault=isolate"); report.Passed || *report.Lost == 0 {
			t.Errorf("the commits on the isolated primary are not reported as lost: %+v", report)
		}
	})
}

func (r drillCluster) testKilledDaemon(t *testing.T) {
	primary, replica := r.roles(t)
	var ssh net.Listener
	clustertest.Must(t, r.Host(primary).InNetwork(func() (err error) {
		ssh, err = new(net.ListenConfig).Listen(t.Context(), "tcp4", ":22")
		return err
	}))
	defer func() { _ = ssh.Close() }()
	dial := func(port string) error {
		conn, err := r.Lab.Dial(clustertest.Within(t, time.Second), "tcp", net.JoinHostPort(r.Addr(primary), port))
		if err != nil {
			return err
		}
		return conn.Close()
	}
	await := func(desc string, f func() error) {
		clustertest.Must(t, testbed.Until(clustertest.Within(t, clustertest.Timeout), desc, f))
	}
	isolated := func() error {
		if dial("8405") == nil {
			return errors.New("HAProxy is reachable")
		}
		return nil
	}
	report := r.drill(t, replica, map[string]func(){drillMeasuring: func() {
		await("the isolation", isolated)
		clustertest.Must(t, r.Kill(primary))
		clustertest.Must(t, r.WaitExit(t.Context(), primary))
		await("the SSH port", func() error { return dial("22") })
		clustertest.Must(t, isolated())
		await("the end of the isolation", func() error { return dial("8405") })
		clustertest.Must(t, r.Run(t.Context(), primary))
	}}, "--fault=isolate")
	if len(report.Failures) != 1 || !strings.Contains(report.Failures[0], "Fencing was not measured") {
		t.Errorf("the failures are %q", report.Failures)
	}
}

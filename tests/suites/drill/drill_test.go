//go:build full

package drill

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

// Parts of the drill's progress lines.
const (
	drillMeasuring = "measuring."
	drillPromoted  = "to rejoin"
)

type drillCluster struct {
	*clustertest.Cluster
	// tolerance is the allowed difference between the drill's downtime and that of an independent client.
	tolerance time.Duration
}

// TestDrill allows for a busy machine, where one login can take seconds. TestDrillAccuracy has every fault, and the exact comparison.
func TestDrill(t *testing.T) {
	r := drillCluster{clustertest.New(t, bin, "--profile=steady"), 5 * time.Second}
	r.Scenario(t, "refusals", r.testRefusals)
	r.runFaults(t, api.DrillCrash)
	r.Scenario(t, "floating_and_pooler", func(t *testing.T) { r.testFloating(t, api.DrillSwitchover) })
	r.Scenario(t, "async_lag_fails", r.testAsyncLag)
}

func (r drillCluster) runFaults(t *testing.T, faults ...string) {
	for _, fault := range faults {
		r.Scenario(t, fault, func(t *testing.T) { r.testFault(t, fault) })
	}
}

func (r drillCluster) roles(t *testing.T) (primary, replica string) {
	primary = r.AwaitHealthy(t).Leader
	return primary, clustertest.OtherDataNode(primary)
}

// drill runs a drill to its end, and calls each action when its key first appears in a progress line.
func (r drillCluster) drill(t *testing.T, host string, actions map[string]func(), args ...string) (report api.DrillReport) {
	t.Helper()
	args = append([]string{"drill", "--yes", "--json"}, args...)
	cmd := r.Host(host).Command(clustertest.Within(t, 2*clustertest.Timeout), bin, args...)
	var out bytes.Buffer
	cmd.Stdout = &out
	progress, err := cmd.StderrPipe()
	clustertest.Must(t, err)
	clustertest.Must(t, cmd.Start())
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		t.Log(lines.Text())
		for key, action := range actions {
			if strings.Contains(lines.Text(), key) {
				delete(actions, key)
				action()
			}
		}
	}
	err = cmd.Wait()
	if json.Unmarshal(out.Bytes(), &report) != nil || report.Lost == nil || report.Passed != (err == nil) {
		t.Fatalf("the drill ended with %v: %s", err, &out)
	}
	t.Log(report.Verdict(), report.Failures, report.Rows()[4:])
	if m := report.FencingMargin; m != nil && *m <= 0 {
		safety.SplitBrain.Errorf(t, "%v", report.Failures)
	}
	r.requireNoSchema(t, host)
	return report
}

func (r drillCluster) requireNoSchema(t *testing.T, host string) {
	t.Helper()
	const query = "SELECT concat(to_regnamespace('pgha_drill'), to_regrole('pgha_drill'))"
	if out := r.MustRun(t, host, "psql", "-XAtc", query); strings.TrimSpace(out) != "" {
		t.Errorf("a schema or a role is left: %s", out)
	}
}

func (r drillCluster) testRefusals(t *testing.T) {
	primary, replica := r.roles(t)
	for _, host := range []string{primary, "witness"} {
		r.MustFail(t, host, []string{"drill", "--yes"}, "run the drill on "+replica)
	}
	for args, want := range map[string]string{
		"": "--yes", "--yes --fault fire": "is unknown", "--yes --watch --fault crash": "either", "--yes --wait 0s": "out of range",
		"--yes -o /missing/drill.html": "cannot create the report", "--yes crash": "crash",
	} {
		r.MustFail(t, replica, strings.Fields("drill "+args), want)
	}
	r.MustRun(t, replica, "psql", "-c", "CREATE PUBLICATION everything FOR ALL TABLES")
	r.MustFail(t, replica, []string{"drill", "--yes"}, `"everything"`)
	r.MustRun(t, replica, "psql", "-c", "DROP PUBLICATION everything")
	t.Log(r.MustRun(t, replica, "drill", "--dry-run", "--fault=isolate"))
	r.requireNoSchema(t, replica)
	if report := r.drill(t, replica, nil, "--watch", "--wait=1s"); report.Passed || r.AwaitHealthy(t).Leader != primary {
		t.Errorf("without a fault, the drill must fail and %s must stay the primary", primary)
	}
}

func (r drillCluster) testFault(t *testing.T, fault string) api.DrillReport {
	primary, replica := r.roles(t)
	w, err := r.StartSessionWriter(t.Context(), r.NextID(), replica)
	clustertest.Must(t, err)
	defer w.Stop()
	r.AwaitCommit(t, w)
	arg, actions := "--fault="+fault, map[string]func(){}
	if fault == api.DrillWatch {
		arg = "--watch"
		actions[drillMeasuring] = func() {
			r.MustFail(t, primary, []string{"switchover"}, "under way: drill")
			clustertest.Must(t, r.PowerOff(primary))
		}
		actions[drillPromoted] = func() { clustertest.Must(t, r.PowerOn(t.Context(), primary)) }
	}
	report := r.drill(t, replica, actions, arg)
	if *report.Lost > 0 {
		safety.LostCommits.Errorf(t, "%v", report.Failures)
	}
	if !report.Passed || report.NewPrimary != replica || (report.FencingMargin == nil) != (fault == api.DrillWatch) {
		t.Errorf("the report is %+v", report)
	}
	if report.Application == nil || !report.Application.Resumed {
		t.Fatalf("the application's measurement is %+v", report.Application)
	}
	if a := report.Application; a.Route == api.RouteHosts && a.Addresses[0].Addr() != r.Host(primary).Addr() {
		t.Errorf("the application did not start on %s: %+v", primary, a)
	}
	r.AwaitCommit(t, w)
	r.Writes = w.Stop()
	r.RequireNoLostCommits(t)
	outage, _, _ := testbed.LongestOutage(r.Writes)
	t.Logf("downtime: %s for the drill, %s for an independent client", report.Downtime, outage)
	if (outage - report.Downtime).Abs() > r.tolerance {
		t.Errorf("the downtimes differ by more than %s", r.tolerance)
	}
	if report.Passed {
		wait.Until(t, "the status to have the passed drill", func() bool { return len(r.AwaitHealthy(t).PassedDrills) > 0 })
	}
	return report
}

func (r drillCluster) testFloating(t *testing.T, fault string) {
	floating := r.Lab.SpareAddr()
	r.AwaitHealthy(t)
	r.MustRun(t, "n1", "config", "set", "--yes", "floating="+floating.String(), "pooler=transaction")
	a := r.testFault(t, fault).Application
	if a.Route != api.RouteFloating || len(a.Addresses) != 1 || a.Addresses[0].Addr() != floating || !a.Pooler {
		t.Errorf("the application used %s", a.DescribeRoute())
	}
	r.MustRun(t, "n1", "config", "set", "--yes", "floating=", "pooler=off")
}

func (r drillCluster) testAsyncLag(t *testing.T) {
	r.MustRun(t, "n1", "config", "set", "--yes", "async=on")
	primary, replica := r.roles(t)
	r.AwaitStatus(t, replica, "asynchronous replication", func(s api.Status) bool { return s.Promise.Mode == "async" })
	if plan := r.MustRun(t, replica, "drill", "--watch", "--dry-run"); !strings.Contains(plan, "real commits") {
		t.Errorf("the plan has no warning: %s", plan)
	}
	const page = "/var/lib/pgha/drill.html"
	report := r.drill(t, replica, map[string]func(){
		drillMeasuring: func() {
			_, err := r.Host(primary).SignalAll(func(p lab.Proc) bool {
				return strings.Contains(strings.Join(p.Cmdline, " "), "walsender")
			}, syscall.SIGSTOP)
			clustertest.Must(t, err)
			r.MustRun(t, primary, "psql", "-c", `DO $$ DECLARE n bigint := count(*) FROM pgha_drill.commits; BEGIN
				WHILE (SELECT count(*) FROM pgha_drill.commits) < n + 40 LOOP PERFORM pg_sleep(0.05); END LOOP; END $$`)
			clustertest.Must(t, r.PowerOff(primary))
		},
		drillPromoted: func() { clustertest.Must(t, r.PowerOn(t.Context(), primary)) },
	}, "--watch", "-o", page)
	html, err := os.ReadFile(r.Host(replica).Path(page))
	clustertest.Must(t, err)
	if report.Passed || *report.Lost == 0 || *report.Lost == report.Acknowledged || !bytes.Contains(html, []byte("commits were lost")) {
		t.Errorf("the report is %+v, and its page:\n%s", report, html)
	}
}

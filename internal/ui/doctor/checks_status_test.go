package doctor

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
)

func withCondition(code api.Code, critical bool) func(*Observation, *Facts, *Facts) {
	return func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Conditions = api.Conditions{code.New("cause", "remedy").CriticalIf(critical)}
	}
}

// statusCase expects the check to show a warning of the status.
func statusCase(id string, code api.Code) checkCase {
	return checkCase{id, string(code), func(o *Observation, _, _ *Facts) {
		o.Status.Conditions = api.Conditions{code.New("cause", "remedy").On("n1")}
	}, Warning, "cause", "remedy"}
}

var statusCases = []checkCase{
	statusCase("quorum", api.CodeEvenVoters),
	statusCase("cluster-size", api.CodeSingleDataNode),
	statusCase("cluster-size", api.CodeNoWitness),
	statusCase("cluster-size", api.CodeVotersPending),
	statusCase("etcd-members", api.CodeEtcdOrphanMember),
	statusCase("paused", api.CodeFailoverPaused),
	statusCase("maintenance", api.CodeMaintenance),
	statusCase("version", api.CodeMixedVersions),
	statusCase(checkApplication, api.CodeInvalidIndex),
	statusCase("ca", api.CodeCAExpiring),
	statusCase("clock-offset", api.CodeClockDrift),
	statusCase("replication", api.CodeReplicaLagging),
	statusCase("connections", api.CodeConnectionsHigh),
	{"prepared-transactions", "held back", func(o *Observation, _, _ *Facts) {
		o.Status.Conditions = api.Conditions{api.CodeVacuumHeldBack.New("cause", "remedy").On("n1").About("prepared x")}
	}, Warning, "cause", "remedy"},
	{"read-only", "server", withCondition(api.CodeReadOnly, true), Critical, "cause", "remedy"},
	{"read-only", "one database", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Postgres.Evidence = &api.Evidence{ReadOnlyDatabases: []string{"archive"}}
	}, Note, "archive", "RESET"},
	{"host-events", "off on Azure", func(_ *Observation, n1, _ *Facts) { n1.Pgha.HostEvents.OnAzure = true },
		Note, "Azure VM", "pgha config set host_events=azure"},
	{"host-events", "unreadable", func(_ *Observation, n1, _ *Facts) { n1.Pgha.HostEvents.Error = "429" },
		Warning, "429", "pgha help host-events"},
	{"bypass", "off", func(_ *Observation, n1, _ *Facts) { n1.Pgha.Settings.Bypass = false }, Note, "HAProxy", "bypass=on"},
	{"bypass", "hba", func(_ *Observation, n1, _ *Facts) { n1.Pgha.Settings.HBA = []string{"hostssl all app samenet cert"} },
		Note, "a rule in hba", "all"},
	{"notifications", "no target", func(_ *Observation, n1, _ *Facts) { n1.Pgha.Notify = &api.NotifyState{} },
		Note, "no notification target", "pgha help notifications"},
	{"notifications", "failing", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Notify = &api.NotifyState{Targets: []api.NotifyDelivery{{Name: "teams", Error: "500"}}}
	}, Warning, "teams failed: 500", "pgha notify test"},
	{"invalid-databases", "interrupted drop", func(o *Observation, _, _ *Facts) {
		o.Status.Conditions = api.Conditions{api.CodeDatabaseInvalid.New("cause", "remedy")}
	}, Note, "cause", "remedy"},
	{"commit-wait", "stuck", withCondition(api.CodeCommitWait, true), Critical, "cause", "remedy"},
	{"floating-ip", "fault", withCondition(api.CodeFloatingAddress, false), Warning, "cause", "remedy"},
	{"replay", "stalled", withCondition(api.CodeReplayStalled, false), Warning, "cause", "remedy"},
	{"problems", "shown by its own check", withCondition(api.CodeReplayStalled, false), OK, "", ""},
	{"status", "degraded", func(o *Observation, _, _ *Facts) {
		o.Status.Health, o.Status.ToDo = api.Degraded, []string{"unforeseen"}
	}, Warning, "unforeseen", "pgha status"},
	{checkDisk, "large and nearly full", func(_ *Observation, n1, _ *Facts) {
		n1.Disks[0].Free, n1.Disks[0].Size = 80*gib, 2000*gib
	}, Critical, "80.0 GB", "du"},
}

// conditionCases expects the check of each code to show its condition, although doctor's own measurements are healthy.
func conditionCases() (cases []checkCase) {
	// These checks apply the condition's rule to facts, mostly so that they work without the daemon.
	measured := []string{"certificates", "checksums", "data-settings", "disk-files", "extensions", "network", "slots", "wraparound"}
	for _, info := range api.Codes() {
		if info.Check == "" || info.Severity == api.SeverityNote || slices.Contains(measured, info.Check) {
			continue
		}
		found := api.Conditions{info.Code.New("cause", "remedy").On("n1")}
		raise := func(o *Observation, n1, _ *Facts) { o.Status.Conditions, n1.Pgha.Report.Conditions = found, found }
		cases = append(cases, checkCase{info.Check, string(info.Code), raise, render(found...).severity, "cause", ""})
	}
	return cases
}

func TestExitStatusFollowsHealth(t *testing.T) {
	for _, health := range []api.Health{api.Degraded, api.NoLeader, api.Unknown} {
		o := healthyCluster()
		o.Status.Health = health
		if Evaluate(o).Worst.ExitCode() == 0 {
			t.Errorf("doctor exits 0 while the cluster is %s", health)
		}
	}
}

func TestEveryProblemIsPrinted(t *testing.T) {
	for _, problem := range []string{"disk nearly full: x", "certificates: renewal failed", "pg_hba: x", "firewall: x", "databases: x"} {
		o := healthyCluster()
		o.Nodes["n2"].Pgha.Report.Problems = []string{problem}
		o.Nodes["n2"].Disks[0].Free = 9 * gib // an unrelated warning must not hide it
		var out strings.Builder
		Print(&out, Evaluate(o), false)
		if !strings.Contains(out.String(), problem) {
			t.Errorf("%q is missing in:\n%s", problem, &out)
		}
	}
}

func TestCriticalConditionIsNeverDowngraded(t *testing.T) {
	for _, info := range api.Codes() {
		if info.Check != "" {
			if _, err := Find(info.Check); err != nil {
				t.Errorf("%s: %v", info.Code, err)
			}
		}
		conditions := api.Conditions{info.Code.New("cause", "remedy").On("n2").CriticalIf(true)}
		o := healthyCluster()
		o.Status.Health, o.Status.Conditions = api.Degraded, conditions
		if got := Evaluate(o).Worst; got != Critical {
			t.Errorf("%s in the status gives %s", info.Code, got)
		}
		o = healthyCluster()
		o.Nodes["n2"].Pgha.Report.Conditions = conditions
		if got := Evaluate(o).Worst; got != Critical && info.Check == "" {
			t.Errorf("%s in a node's report gives %s", info.Code, got)
		}
	}
}

// The replica has the only copy of these commits, so no finding may blame it or advise replacing its data.
func TestLostCommitsDoNotBlameReplica(t *testing.T) {
	lost := api.CodeCommitsLost.New("the primary n1 has lost commits that n2 still has", "pgha help kept-data").On("n1").About("n2")
	o := healthyCluster()
	o.Status.Health, o.Status.Conditions = api.Degraded, api.Conditions{lost}
	o.Status.Promise = api.Promise{Mode: "sync", Text: "commits are on n1 alone"}
	replica := &o.Status.Members[1]
	replica.Ahead, replica.NotStreaming, replica.Timeline = true, true, 2
	o.Nodes["n1"].Postgres.Standbys = nil
	o.Nodes["n1"].Postgres.Slots[0].Active = false
	out := printReport(o)
	if !strings.Contains(out, "\n\nCRITICAL: "+lost.Message+" [data]") || !strings.Contains(out, "-> "+lost.Remedy) ||
		strings.Count(out, "->") != 1 || strings.Count(out, "n2") != 1 || strings.Contains(out, "that node") {
		t.Error(out)
	}
}

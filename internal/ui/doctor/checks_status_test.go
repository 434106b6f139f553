package doctor

import (
	"strings"
	"testing"

	"pgha/api"
)

func hasCondition(code api.Code, critical bool) func(*Observation, *Facts, *Facts) {
	return func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Conditions = api.Conditions{code.New("cause", "remedy").CriticalIf(critical)}
	}
}

// statusRule expects the check to show a warning of the status.
func statusRule(id string, code api.Code) rule {
	return rule{id, string(code), func(o *Observation, _, _ *Facts) {
		o.Status.Conditions = api.Conditions{code.New("cause", "remedy")}
	}, Warning, "cause", "remedy"}
}

var statusRules = []rule{
	statusRule("quorum", api.CodeEvenVoters),
	statusRule("cluster-size", api.CodeSingleDataNode),
	statusRule("cluster-size", api.CodeNoWitness),
	statusRule("cluster-size", api.CodeVotersPending),
	statusRule("etcd-members", api.CodeEtcdOrphanMember),
	statusRule("paused", api.CodeFailoverPaused),
	statusRule("maintenance", api.CodeMaintenance),
	statusRule("version", api.CodeMixedVersions),
	statusRule("ca", api.CodeCAExpiring),
	{"read-only", "server", hasCondition(api.CodeReadOnly, true), Critical, "cause", "remedy"},
	{"read-only", "one database", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Postgres.Evidence = &api.Evidence{ReadOnlyDatabases: []string{"archive"}}
	}, Note, "archive", "RESET"},
	{"commit-wait", "stuck", hasCondition(api.CodeCommitWait, true), Critical, "cause", "remedy"},
	{"replay", "stalled", hasCondition(api.CodeReplayStalled, false), Warning, "cause", "remedy"},
	{"problems", "shown by its own check", hasCondition(api.CodeReplayStalled, false), Fine, "", ""},
	{"status", "degraded", func(o *Observation, _, _ *Facts) {
		o.Status.Health, o.Status.ToDo = api.Degraded, []string{"unforeseen"}
	}, Warning, "unforeseen", "pgha status"},
	{checkDisk, "large and nearly full", func(_ *Observation, n1, _ *Facts) {
		n1.Disks[0].Free, n1.Disks[0].Size = 80*gib, 2000*gib
	}, Critical, "80.0 GB", "du"},
}

func TestExitStatusFollowsHealth(t *testing.T) {
	for _, health := range []api.Health{api.Degraded, api.NoLeader, api.Unknown} {
		o := healthy()
		o.Status.Health = health
		if Judge(o).Worst.ExitCode() == 0 {
			t.Errorf("doctor exits 0 while the cluster is %s", health)
		}
	}
}

func TestEveryProblemIsPrinted(t *testing.T) {
	for _, problem := range []string{"disk nearly full: x", "certificates: renewal failed", "pg_hba: x", "firewall: x", "databases: x"} {
		o := healthy()
		o.Nodes["n2"].Pgha.Report.Problems = []string{problem}
		o.Nodes["n2"].Disks[0].Free = 10 * gib // an unrelated warning must not hide it
		var out strings.Builder
		Print(&out, Judge(o), false)
		if !strings.Contains(out.String(), problem) {
			t.Errorf("%q is missing in:\n%s", problem, &out)
		}
	}
}

package notify

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/must"
)

func addMembers(w *world) {
	w.status.Members = append(w.status.Members,
		api.MemberStatus{Name: "witness", Role: cluster.RoleWitness}, api.MemberStatus{Name: "r1", Role: cluster.RoleData, Remote: true})
}

func TestIncidents(t *testing.T) {
	const s, m = time.Second, time.Minute
	down, stopped := raise(api.CodeMemberUnreachable, "n2"), raise(api.CodePostgresStopped, "n2")
	behind, outage := raise(api.CodeReplicaNotInSync, "n2"), raise(api.CodeNoPrimary, "")
	atRisk, uncovered := raise(api.CodeCommitsAtRisk, ""), raise(api.CodeNodeLossUncovered, "n1")
	witness, remote := raise(api.CodeMemberUnreachable, "witness"), raise(api.CodeMemberUnreachable, "r1")
	full, largestUser := raise(api.CodeConnectionsExhausted, "n1"), raise(api.CodeConnectionsHigh, "n1")
	from := func(start time.Duration, changes ...change) change { return during(start, week, changes...) }
	powerCut := from(0, during(0, 10*m, down), during(10*m, 11*m, stopped), during(11*m, 14*m, behind),
		during(10*s, 14*m, atRisk, uncovered))
	restart := func(w *world) { w.problems, w.started = nil, w.status.At }
	for name, c := range map[string]struct {
		changes []change
		want    string
	}{
		"power cut":           {[]change{powerCut}, "PROBLEM@2m0s RESOLVED@14m10s"},
		"sender restarts":     {[]change{powerCut, during(11*m, 11*m+s, restart)}, "PROBLEM@2m0s RESOLVED@14m10s"},
		"relapse":             {[]change{powerCut, during(12*m, 20*m, down, atRisk, uncovered)}, "PROBLEM@2m0s RESOLVED@20m10s"},
		"next incident":       {[]change{powerCut, from(15*m, down)}, "PROBLEM@2m0s RESOLVED@14m10s PROBLEM@17m0s"},
		"no recovery":         {[]change{powerCut, from(10*m, stopped)}, "PROBLEM@2m0s RESOLVED@14m50s PROBLEM@14m50s"},
		"cause comes second":  {[]change{atRisk, from(m, down)}, "PROBLEM@2m0s"},
		"unreported cause":    {[]change{during(0, m, down), atRisk}, "PROBLEM@2m0s"},
		"second host":         {[]change{down, uncovered, from(3*m, witness)}, "PROBLEM@2m0s PROBLEM@5m0s"},
		"other server":        {[]change{down, from(m, raise(api.CodePostgresStopped, "n3"))}, "PROBLEM@2m0s PROBLEM@3m0s"},
		"independent":         {[]change{down, during(m, 5*m, raise(api.CodeDiskLow, "n1"))}, "PROBLEM@2m0s PROBLEM@3m0s RESOLVED@5m10s"},
		"witness has no data": {[]change{witness, from(m, atRisk)}, "PROBLEM@2m0s PROBLEM@3m0s"},
		"remote has no vote":  {[]change{remote, from(m, uncovered)}, "PROBLEM@2m0s PROBLEM@3m0s"},
		"soon after":          {[]change{down, from(3*m, atRisk)}, "PROBLEM@2m0s"},
		"long after":          {[]change{down, from(30*m, atRisk)}, "PROBLEM@2m0s PROBLEM@32m0s"},
		"worse than cause":    {[]change{behind, from(3*m, atRisk)}, "PROBLEM@2m0s PROBLEM@5m0s"},
		"finding follows":     {[]change{full, from(3*m, largestUser)}, "PROBLEM@2m0s PROBLEM@5m0s"},
		"outage follows":      {[]change{down, from(3*m, outage)}, "PROBLEM@2m0s PROBLEM@3m30s"},
		"no failover":         {[]change{during(0, 5*m, down, outage), during(5*m, 330*s, behind)}, "PROBLEM@30s RESOLVED@5m40s"},
		"manual failover":     {[]change{down, during(0, 9*m, outage), from(9*m, atRisk, uncovered)}, "PROBLEM@30s RESOLVED@9m50s"},
		"older problem":       {[]change{uncovered, during(5*m, 9*m, down)}, "PROBLEM@2m0s PROBLEM@7m0s RESOLVED@9m10s"},
	} {
		if got, _ := simulate(time.Hour, append(c.changes, addMembers)...); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A webhook's receiver opens and closes an alert for each condition.
func TestReceiverSeesEveryProblemAndItsEnd(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var changes []change
		for range 4 {
			rule := causalRules[random.IntN(len(causalRules))]
			for _, codes := range [][]api.Code{rule.causes, rule.consequences} {
				start, length := time.Duration(random.IntN(600))*time.Second, time.Duration(random.IntN(900))*time.Second
				fault := raise(codes[random.IntN(len(codes))], fmt.Sprint("n", random.IntN(2)))
				changes = append(changes, during(start, start+length, fault))
			}
		}
		alerts := map[string]api.Condition{}
		simulate(30*time.Minute, append(changes, func(w *world) {
			for _, m := range w.messages {
				for _, c := range m.Conditions {
					if _, isOpen := alerts[problemKey(c)]; isOpen != (m.Kind == kindResolved) {
						t.Fatalf("seed %d: unexpected %s of %s", seed, m.Kind, c.Key())
					}
					alerts[problemKey(c)] = c
					if m.Kind == kindResolved {
						delete(alerts, problemKey(c))
					}
				}
			}
			for key, p := range w.problems {
				_, isKnown := alerts[key]
				for _, cause := range alerts {
					isKnown = isKnown || explains(w.status, cause, p.Condition)
				}
				if p.isDue(p.last) && !isKnown {
					t.Fatalf("seed %d: %s is hidden", seed, key)
				}
			}
		})...)
		if len(alerts) > 0 {
			t.Fatalf("seed %d: never resolved: %v", seed, alerts)
		}
	}
}

func TestCausalRulesHaveNoCycle(t *testing.T) {
	var follow func(path ...api.Code)
	follow = func(path ...api.Code) {
		if slices.Contains(path[1:], path[0]) {
			t.Fatalf("cycle: %v", path)
		}
		for _, rule := range causalRules {
			for _, cause := range rule.causes {
				if slices.Contains(rule.consequences, path[0]) {
					follow(append([]api.Code{cause}, path...)...)
				}
			}
		}
	}
	for _, info := range api.Codes() {
		follow(info.Code)
	}
}

func TestConsequencesAreListedUnderTheirCause(t *testing.T) {
	m := conditionsMessage(api.Status{Cluster: "c"}, kindProblem, api.Conditions{
		api.CodeCommitsAtRisk.New("commits are on n1 alone", "pgha doctor"),
		api.CodeBackupOverdue.New("the backup is old", "pgha backup now"),
		api.CodeReplicaNotStreaming.New("n2 does not stream", "wait").On("n2"),
	})
	const want = "the backup is old. To do: pgha backup now\nn2 does not stream. To do: wait\n- Consequence: commits are on n1 alone\n"
	if m.Title != "[c] PROBLEM: the backup is old (and 1 more)" || !strings.HasPrefix(m.Text, want) || m.Severity != api.SeverityCritical {
		t.Errorf("got %+v", m)
	}
}

func TestIncidentOfReleasedVersionIsResolvedOnce(t *testing.T) {
	const released = `{"commits_at_risk//":{"at":"2026-03-03T07:00:04Z","open":{"code":"commits_at_risk","severity":"critical"}},
		"member_unreachable/n2/":{"at":"2026-03-03T07:00:00Z","open":{"code":"member_unreachable","severity":"critical","node":"n2"}}}`
	load := during(0, time.Second, func(w *world) { must.Succeed(t, json.Unmarshal([]byte(released), &w.sent)) })
	got, _ := simulate(time.Hour, load,
		during(0, 5*time.Minute, raise(api.CodeMemberUnreachable, "n2")), during(0, 6*time.Minute, raise(api.CodeCommitsAtRisk, "")))
	if got != "RESOLVED@6m10s" {
		t.Errorf("sent %q", got)
	}
}

// A relapse before the resolution sends no new message, so the queued one must stay.
func TestQueuedCauseStaysDuringRecovery(t *testing.T) {
	down := api.CodeMemberUnreachable.New("", "").On("n2")
	s := api.Status{SeenBy: "n1", Members: []api.MemberStatus{{Name: "n1", Role: cluster.RoleData, Reachable: true}}}
	problems := map[string]problem{down.Key(): {ended: true}}
	current, wait := decideCurrent(api.Conditions{down}, history{down.Key(): {Open: &down}}, problems, observation{status: s})
	if len(current) != 1 || wait {
		t.Errorf("got %v, wait %t", current, wait)
	}
}

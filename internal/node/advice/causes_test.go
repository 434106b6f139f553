package advice

import (
	"slices"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func causeOn(node string, code api.Code, command string) api.Condition {
	c := code.New("cause", command).On(node)
	c.Command = command
	return c
}

// causeFacts has a quorum and no primary, and PostgreSQL runs nowhere.
func causeFacts(reported ...api.Condition) Facts {
	f := Facts{Self: "n1", Quorum: QuorumPresent, Reported: reported}
	for name, role := range map[string]cluster.NodeRole{"n1": cluster.RoleData, "n2": cluster.RoleData, "w": cluster.RoleWitness} {
		f.Members = append(f.Members, api.MemberStatus{Name: name, Role: role, Reachable: true, Etcd: api.EtcdVoter})
	}
	return f
}

func TestCauseReplacesWait(t *testing.T) {
	if steps := Decide(causeFacts()); !isWait(steps[0]) {
		t.Fatalf("without a cause: %+v", steps)
	}
	exits := api.CodeProcessFailing.New("patroni keeps exiting: no module", "pgha logs patroni").On("n1")
	for name, c := range map[string]struct {
		reported api.Conditions
		want     []string // the commands
	}{
		"only the exit":        {api.Conditions{exits}, []string{""}},
		"the exit has a cause": {api.Conditions{exits, causeOn("n1", api.CodeProcessStart, "a")}, []string{"a"}},
		"this node before the rest": {
			api.Conditions{causeOn("n2", api.CodePortTaken, "b"), causeOn("n1", api.CodePortTaken, "a")}, []string{"a", "b"},
		},
	} {
		var commands []string
		steps := Decide(causeFacts(c.reported...))
		for _, step := range steps {
			commands = append(commands, step.Command)
		}
		if !slices.Equal(commands, c.want) || steps[0].Node != "n1" || slices.ContainsFunc(steps, isWait) {
			t.Errorf("%s: %+v", name, steps)
		}
	}
}

func TestFirewallRefutesLossOfMembers(t *testing.T) {
	alone := func(c api.Condition) Facts {
		f := causeFacts(c)
		f.Quorum = QuorumLost
		for i, m := range f.Members {
			f.Members[i].Reachable = m.Name == "n1"
			if m.Name == "n1" {
				f.Members[i].Postgres = api.Replica
			}
		}
		return f
	}
	firewall := causeOn("n1", api.CodeOtherFirewall, "nft")
	if steps := Decide(alone(firewall)); steps[0].Action != api.StepStartHost || steps[len(steps)-1].Loses == "" {
		t.Errorf("a firewall before other ports explains no silence: %+v", steps)
	}
	steps := Decide(alone(firewall.Involving(InvolvesMembers)))
	if steps[0].Command != "nft" || slices.ContainsFunc(steps[1:], func(s api.NextStep) bool { return s.Action != api.StepAskNode }) {
		t.Errorf("a firewall before the members' ports: %+v", steps)
	}
}

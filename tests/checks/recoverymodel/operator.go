package recoverymodel

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgha/api"
)

// Advice is a step that status gives, in the state in which its command runs.
type Advice struct {
	api.NextStep
	State State
}

// HasFlag reports whether the command has this flag.
func (a Advice) HasFlag(flag string) bool { return slices.Contains(strings.Fields(a.Command), flag) }

// LastArgument returns the last word of the command.
func (a Advice) LastArgument() string { return a.Command[strings.LastIndex(a.Command, " ")+1:] }

// Advised returns each use of a command, in every state that an operator can reach. It includes the alternatives that give up a
// host which is only off, because the operator may not know that.
func Advised(t *testing.T, command string) (all []Advice) {
	t.Helper()
	for s, statuses := range reachable() {
		seen := map[string]bool{}
		for _, steps := range statuses {
			for _, step := range steps {
				if strings.HasPrefix(step.Command, command) && !seen[step.Text] {
					seen[step.Text] = true
					all = append(all, Advice{step, s.stop(step.StopFirst)})
				}
			}
		}
	}
	if len(all) == 0 {
		t.Fatalf("no state advises %s", command)
	}
	t.Logf("%s is advised %d times", command, len(all))
	return all
}

// reachable maps each state that an operator can reach to the steps that each running member gives.
var reachable = sync.OnceValue(func() map[State]map[string]api.NextSteps {
	states := map[State]map[string]api.NextSteps{}
	for queue := slices.Collect(maps.Values(Starts())); len(queue) > 0; queue = queue[1:] {
		s := queue[0]
		if states[s] != nil {
			continue
		}
		states[s] = map[string]api.NextSteps{}
		for name := range s.Reports() {
			states[s][name] = s.Status(name).Next
			if next, err := s.apply(s.choose(states[s][name])); err == nil {
				queue = append(queue, next)
			}
		}
	}
	return states
})

// choose returns the first step that is possible, or a zero step.
func (s State) choose(steps api.NextSteps) api.NextStep {
	for _, step := range steps {
		switch {
		case step.Action == api.StepStartHost && s.member(step.Node).power != off:
		case step.Action == api.StepRepairHost:
		case step.Action == api.StepReachRepository && s.Backups != Unreachable:
		case step.Action == api.StepProvideHost && step.Node == "" && s.Backups != OffSite && s.Backups != Unreachable:
		default:
			return step
		}
	}
	return api.NextStep{}
}

func (s State) stop(names []string) State {
	for _, name := range names {
		s.member(name).power = off
	}
	return s.settle()
}

// apply returns the state after a step. Waiting is an error, because the state has settled.
func (s State) apply(step api.NextStep) (State, error) {
	s = s.stop(step.StopFirst)
	runs := func(command string) bool { return strings.HasPrefix(step.Command, "pgha "+command) }
	argument := Advice{NextStep: step}.LastArgument()
	switch {
	case step.Action == api.StepStartHost:
		s.member(step.Node).power = on
	case step.Action == api.StepMountDisk:
		s.member(step.Node).isUnmounted = false
	case step.Action == api.StepReachRepository:
		s.Backups = OffSite
	case runs("reset --force"):
		s.member(step.Node).replace(lost)
	case runs("member replace"):
		s.member(argument).replace(on)
	case runs("token create"):
		i := slices.IndexFunc(s.Members[:], func(m Member) bool { return m.power == dropped && m.IsWitness == (argument == "--witness") })
		if i < 0 {
			return s, fmt.Errorf("no such member is missing: %s", step.Command)
		}
		s.Members[i].replace(on)
	case runs("reinit"):
		s.member(argument).moveRemainsAside()
	case runs("failover"):
		s.promote(s.member(step.Node))
	case runs("restore --to latest"):
		m := s.member(step.Node)
		m.data = s.restoreEnd(*m)
		m.moveRemainsAside()
		s.promote(m)
	case runs("recover quorum"), runs("snapshot restore"):
		s.startGeneration(s.member(step.Node))
	case runs("init --restore-file"):
		s.Backups, s.Members[0] = OffSite, Member{Name: "n1", data: atArchive}
		s.startGeneration(&s.Members[0])
	default:
		return s, fmt.Errorf("the step changes nothing: %+v", step)
	}
	return s.settle(), nil
}

func (m *Member) replace(p power) { *m = Member{Name: m.Name, IsWitness: m.IsWitness, power: p} }

func (s *State) promote(m *Member) { s.Last, s.Standby, s.watermark = m.Name, "", m.data }

func (s *State) startGeneration(m *Member) {
	for i := range s.Members {
		if s.Members[i].Name != m.Name {
			s.Members[i].replace(dropped)
		}
	}
	m.lacksEtcd, m.isReverted, m.isFenced = false, false, false
	if m.hasData() {
		m.data = max(m.data, s.archiveEnd(*m))
	}
	s.promote(m)
}

package recoverymodel

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgha/api"
)

// walk follows status from one start, on every member that an operator could ask.
type walk struct {
	newest int
	// commands has the most pgha commands from each finished state until a primary serves.
	commands map[State]int
	path     []State
}

func (w *walk) from(s State) (int, error) {
	if n, isDone := w.commands[s]; isDone {
		return n, nil
	}
	if slices.Contains(w.path, s) {
		return 0, fmt.Errorf("the steps return to %+v", s)
	}
	w.path = append(w.path, s)
	most := 0
	for name := range reachable()[s] {
		n, err := w.ask(s, name)
		if err != nil {
			return 0, fmt.Errorf("\n%s says %q: %w", name, reachable()[s][name].Lines(), err)
		}
		most = max(most, n)
	}
	w.path, w.commands[s] = w.path[:len(w.path)-1], most
	return most, nil
}

func (w *walk) ask(s State, name string) (int, error) {
	steps := reachable()[s][name]
	step := s.choose(steps)
	if step.Action == api.StepAskNode {
		step = s.choose(reachable()[s][step.Node])
	}
	switch {
	case s.isUnnoticed && s.count(func(m Member) bool { return m.power == off }) == 0:
		return 0, nil // the cluster serves, and no member can tell it otherwise
	case len(steps) == 0:
		return 0, w.checkEnd(s)
	case step.Action == api.StepProvideData && w.newest == noData:
		return 0, nil
	}
	next, err := s.apply(step)
	if err != nil {
		return 0, err
	}
	if next.watermark < s.watermark && step.Loses == "" {
		return 0, fmt.Errorf("%s loses commits unannounced", step.Command)
	}
	n, err := w.from(next)
	if s.Primary == "" && step.Command != "" {
		n++
	}
	return n, err
}

func (w *walk) checkEnd(s State) error {
	if s.count(Member.votes) != len(s.Members) || s.Primary == "" || s.Standby == "" {
		return fmt.Errorf("there is no step in %+v", s)
	}
	if got := s.member(s.Primary).data; got != w.newest {
		return fmt.Errorf("the data ends at %d, although a copy reached %d", got, w.newest)
	}
	return nil
}

func TestStepsEndWithNewestData(t *testing.T) {
	starts, byCommands, silent, failures := Starts(), map[int]int{}, 0, 0
	for name, s := range starts {
		if len(s.Reports()) == 0 {
			silent++ // there is no status until a host is started, and that is another of the starts
			continue
		}
		w := walk{newest: s.newestSurviving(), commands: map[State]int{}}
		n, err := w.from(s)
		if err != nil || n > 3 {
			t.Errorf("%s: %d commands: %v", name, n, err)
			failures++
		}
		if failures == 5 {
			t.FailNow()
		}
		byCommands[n]++
	}
	t.Logf("%d starts, %d without a running host, %d states; starts by commands until a primary serves: %v",
		len(starts), silent, len(reachable()), byCommands)
}

func TestSilentDataNodeIsNeverGivenUpUnasked(t *testing.T) {
	for s, statuses := range reachable() {
		for name, steps := range statuses {
			for i, step := range steps {
				for _, m := range s.Members {
					isUnknown := !m.IsWitness && (m.power == off || m.power == lost || m.isUnmounted)
					if step.Loses != "" && isUnknown && (!slices.Contains(step.IfLost, m.Name) || len(steps[:i].On(m.Name)) == 0) {
						t.Fatalf("%s gives up %s: %+v in %+v", name, m.Name, steps, s)
					}
				}
			}
		}
	}
}

func TestNoNodeIsErasedWithoutPrimary(t *testing.T) {
	for s := range reachable() {
		if s.Primary != "" {
			continue
		}
		for name := range s.Reports() {
			status := s.Status(name)
			text := fmt.Sprint(status.ToDo, status.Conditions)
			for _, command := range []string{"pgha reset", "pgha reinit", "pgha member replace"} {
				if strings.Contains(text, command) {
					t.Fatalf("%s advises %s in %+v: %s", name, command, s, text)
				}
			}
			isReported := status.Conditions.Has(api.CodeDataMissing) || status.Conditions.Has(api.CodeDataBroken)
			if s.count(func(m Member) bool { return !m.IsWitness && m.power == on && m.dataDir().IsAbsent() && !m.isUnmounted }) == 2 &&
				(strings.Contains(status.Promise.Text, "every acknowledged") || !isReported) {
				t.Fatalf("%s hides the missing data in %+v: %s; %s", name, s, status.Verdict, status.Promise.Text)
			}
		}
	}
}

func TestUnknownFactLosesNothing(t *testing.T) {
	forget := map[string]func(*api.Report){
		"data": func(r *api.Report) {
			r.DataDir, r.Postgres, r.Recovery = api.DataDir{}, api.PostgresReport{}, api.RecoverySource{}
		},
		"repository": func(r *api.Report) { r.Repository = api.Repository{} },
	}
	for s := range reachable() {
		for _, m := range s.Members {
			if s.Primary != "" || m.IsWitness || m.power != on {
				continue
			}
			for fact, apply := range forget {
				reports := s.Reports()
				r := reports[m.Name]
				apply(&r)
				reports[m.Name] = r
				steps := s.evaluate(m.Name, reports).Next
				if slices.ContainsFunc(steps, func(step api.NextStep) bool { return step.Loses != "" }) {
					t.Fatalf("the %s of %s is unknown in %+v, and status says %q", fact, m.Name, s, steps.Lines())
				}
			}
		}
	}
}

func TestBrokenDataIsReported(t *testing.T) {
	for name, s := range Starts() {
		for _, m := range s.Members {
			if m.lacks == "" || !m.votes() || !s.HasQuorum() {
				continue
			}
			if status := s.Status(m.Name); !status.Conditions.On(m.Name).Has(api.CodeDataBroken) {
				t.Fatalf("%s: %s says: %s", name, m.Name, status.Verdict)
			}
		}
	}
}

func TestHolderOfNewestCopyIsNeverStopped(t *testing.T) {
	for s, statuses := range reachable() {
		newest := func(m Member) int { return max(m.data, s.restoreEnd(m)) }
		for name, steps := range statuses {
			for _, step := range steps {
				for _, stopped := range step.StopFirst {
					if m := *s.member(stopped); step.Node != "" && !m.isUnmounted && newest(m) > newest(*s.member(step.Node)) {
						t.Fatalf("%s stops %s: %+v in %+v", name, stopped, step, s)
					}
				}
			}
		}
	}
}

// Only the witness has seen what the host had, and the other data node is asked.
func TestCopyOfSwitchedOffHostIsNamed(t *testing.T) {
	s := Starts()["backups local, lagging, n1 without base, n2 intact, w intact"]
	seen := map[string]api.Repository{"n1": s.Reports()["n1"].Repository}
	s = s.stop([]string{"n1"})
	reports := s.Reports()
	witness := reports["w"]
	witness.SeenRepositories = seen
	reports["w"] = witness
	steps := s.evaluate("n2", reports).Next
	last := steps[len(steps)-1]
	if steps[0].Action != api.StepStartHost || last.Loses == "" || !strings.Contains(last.Text, "the backup repository of n1") {
		t.Errorf("status says %q", steps.Lines())
	}
}

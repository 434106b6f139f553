package api

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

func TestMergedConditionsHaveUniqueKeys(t *testing.T) {
	a, b := CodePortTaken.New("a", "stop"), CodePortTaken.New("b", "stop")
	got := Conditions{a, a, b, a.On("n2"), b.About("x")}.Merged().Lines()
	if want := []string{"a; b: stop", "a: stop", "b: stop"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if text, err := json.Marshal(Status{Conditions: Conditions(nil).Merged()}); !strings.Contains(string(text), `"conditions":[]`) {
		t.Errorf("a healthy status needs an empty list: %s, %v", text, err)
	}
}

func TestLegacyReportKeepsItsLines(t *testing.T) {
	r := Report{Name: "n2", Problems: []string{"etcd data: differs: start w", "gate: x", "no colon", "port 1 is taken: stop that program"}}
	got := r.ActiveConditions().On("n2")
	if !slices.Equal(got.Lines(), r.Problems) || got[0].Code != CodeEtcdData || got[0].Remedy != "start w" {
		t.Errorf("%#v", got)
	}
}

func TestLegacyStatusIsClassified(t *testing.T) {
	for code, line := range map[Code]string{
		CodeFailoverPaused: "automatic failover is paused: pgha resume when you are done",
		CodeMaintenance:    "n2 is in maintenance since 2h (root@n1: disk): pgha maintenance leave n2",
		CodeNoWitness:      "automatic failover is off: add a witness (pgha token create --witness)",
		CodeSingleDataNode: "add a second data node: pgha token create",
		CodeMixedVersions:  "different versions of pgha run (a, b): finish it with pgha upgrade on n1",
	} {
		got := Status{Health: Degraded, ToDo: []string{line}}.ActiveConditions().With(code)
		if len(got) != 1 || got[0].String() != line || got[0].Severity != SeverityWarning {
			t.Errorf("%s: %#v", code, got)
		}
	}
}

func TestLegacyUnsafeSettingIsClassified(t *testing.T) {
	r := Report{Problems: []string{"synchronous_commit=off of role batch: harm: fix"}}
	r.Postgres.Evidence = &Evidence{Dangers: []Danger{
		{Name: "synchronous_commit", Value: "off", Whose: "role batch", Harm: "harm", Command: "fix"},
	}}
	if got := r.ActiveConditions(); len(got) != 1 || got[0].Code != CodeUnsafeSetting {
		t.Errorf("%#v", got)
	}
}

func TestMergedConditionHasTheHighestSeverity(t *testing.T) {
	ascending := []Severity{SeverityNote, SeverityWarning, SeverityCritical}
	for i, first := range ascending {
		for j, second := range ascending {
			if got := (Conditions{{Severity: first}, {Severity: second}}).Merged()[0].Severity; got != ascending[max(i, j)] {
				t.Errorf("%s and %s: got %s", first, second, got)
			}
		}
	}
}

package api

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func findAllInFile(t *testing.T, path, pattern string) [][]string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)
}

func TestManualListsEveryCode(t *testing.T) {
	documented := map[Code]string{}
	for _, row := range findAllInFile(t, "../docs/conditions.md", `(?m)^\| \x60(\w+)\x60 \| ([a-z, ]+) \| .+ \|$`) {
		documented[Code(row[1])] = row[2]
	}
	byLabel := map[string]Code{}
	for _, constant := range findAllInFile(t, "codes.go", ` Code = "(.*)"`) {
		code := Code(constant[1])
		if !strings.Contains(documented[code], string(code.Severity())) {
			t.Errorf("the manual does not list %s as %s", code, code.Severity())
		}
		if other, ok := byLabel[code.Label()]; ok {
			t.Errorf("%s and %s have the same label, so each would clear the other", code, other)
		}
		byLabel[code.Label()] = code
		delete(documented, code)
	}
	if len(documented) > 0 || len(byLabel) == 0 {
		t.Errorf("%d codes are declared; only the manual has %v", len(byLabel), documented)
	}
}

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

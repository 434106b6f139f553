package api

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the parts of the manual and the alert rules that derive from the condition codes")

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// checkDerived compares the matches of pattern in a file with parts, or replaces them.
func checkDerived(t *testing.T, path, pattern string, parts ...string) {
	t.Helper()
	text, re := readText(t, path), regexp.MustCompile(pattern)
	if found := len(re.FindAllString(text, -1)); found != len(parts) {
		t.Fatalf("%s has %d derived parts, want %d", path, found, len(parts))
	}
	want := re.ReplaceAllStringFunc(text, func(string) string {
		part := parts[0]
		parts = parts[1:]
		return part
	})
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
	} else if text != want {
		t.Errorf("%s differs from the rows in codes.go: go test ./api -update", path)
	}
}

func TestEveryCodeHasOneRow(t *testing.T) {
	constants := regexp.MustCompile(` Code = "(.*)"`).FindAllStringSubmatch(readText(t, "codes.go"), -1)
	if len(constants) != len(Codes()) {
		t.Errorf("%d codes have %d rows", len(constants), len(Codes()))
	}
	byLabel := map[string]Code{}
	for _, constant := range constants {
		code := Code(constant[1])
		if code.Info().Meaning == "" {
			t.Errorf("%s has no row", code)
		}
		if other, ok := byLabel[code.Label()]; ok {
			t.Errorf("%s and %s have the same label, so each would clear the other", code, other)
		}
		byLabel[code.Label()] = code
	}
}

func TestManualListsEveryCode(t *testing.T) {
	var tables []string
	for _, rows := range [][]CodeInfo{clusterCodes, nodeCodes, applicationCodes, componentCodes} {
		var table strings.Builder
		for _, info := range rows {
			var severities []string
			for _, s := range []Severity{SeverityNote, SeverityWarning, SeverityCritical} {
				if s == info.Severity || s == info.OtherSeverity {
					severities = append(severities, string(s))
				}
			}
			fmt.Fprintf(&table, "| `%s` | %s | %s |\n", info.Code, strings.Join(severities, ", "), info.Meaning)
		}
		tables = append(tables, table.String())
	}
	checkDerived(t, "../docs/conditions.md", `(?m)(^\| \x60\w+\x60 \| [a-z, ]+ \| .+ \|\n)+`, tables...)
}

func TestGeneralAlertsKnowTheSpecificOnes(t *testing.T) {
	const path, maintenance = "../assets/prometheus/rules.yml", "PghaMaintenanceForLong"
	rules := readText(t, path)
	var terms []string
	add := func(code Code, alerts string) {
		terms = append(terms, fmt.Sprintf(`label_replace(%s, "code", %q, "", "")`, alerts, code))
	}
	for _, info := range Codes() {
		names := slices.Clone(info.Alerts)
		if info.Class == ClassRestart && info.Code != CodeMaintenance {
			names = append(names, maintenance)
		}
		for _, name := range names {
			if !strings.Contains(rules, "- alert: "+name+"\n") {
				t.Errorf("%s names the unknown alert %s", info.Code, name)
			}
		}
		if len(names) > 0 {
			add(info.Code, fmt.Sprintf("ALERTS{alertname=~%q}", strings.Join(names, "|")))
		}
		if info.Class == ClassRedundancy {
			add(info.Code, fmt.Sprintf("max by (cluster) (ALERTS{alertname=%q})", maintenance))
		}
	}
	const indent = "            "
	checkDerived(t, path, `(?m)(^ +(or )?label_replace\(.*ALERTS.*\n)+`, indent+strings.Join(terms, "\n"+indent+"or ")+"\n")
}

// An alert that several conditions name, or one whose severity varies, has one of their severities.
func TestAlertsHaveTheSeverityOfTheirConditions(t *testing.T) {
	const path, pattern = "../assets/prometheus/rules.yml", `(?s)(- alert: (\w+)\n.*?\{severity: )(\w+)`
	severities := map[string][]Severity{}
	for _, info := range Codes() {
		for _, alert := range info.Alerts {
			severities[alert] = append(severities[alert], info.Severity, info.OtherSeverity)
		}
	}
	var rules []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(readText(t, path), -1) {
		head, allowed, severity := match[1], severities[match[2]], Severity(match[3])
		if len(allowed) > 0 && !slices.Contains(allowed, severity) {
			severity = allowed[0]
		}
		rules = append(rules, head+string(severity))
	}
	checkDerived(t, path, pattern, rules...)
}

package api

import (
	"flag"
	"fmt"
	"maps"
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
	checkDerived(t, "../docs/reference/conditions.md", `(?m)(^\| \x60\w+\x60 \| [a-z, ]+ \| .+ \|\n)+`, tables...)
}

const rulesPath = "../assets/prometheus/rules.yml"

// codePattern returns the matching codes as a regular expression.
func codePattern(matches func(CodeInfo) bool) string {
	var codes []string
	for _, info := range Codes() {
		if matches(info) {
			codes = append(codes, string(info.Code))
		}
	}
	return strings.Join(codes, "|")
}

// alertExpressions returns the expression of each alert by its name.
func alertExpressions(t *testing.T) map[string]string {
	t.Helper()
	byName := map[string]string{}
	alert := regexp.MustCompile(`(?s)- alert: (\w+)\s+expr:[\s|]+(.*?)labels:`)
	for _, match := range alert.FindAllStringSubmatch(readText(t, rulesPath), -1) {
		byName[match[1]] = match[2]
	}
	return byName
}

// selectedCodes returns the conditions that an expression reports.
func selectedCodes(expr string) []string {
	if match := regexp.MustCompile(`active\{code=~?"(.*?)"`).FindStringSubmatch(expr); match != nil {
		return strings.Split(match[1], "|")
	}
	return nil
}

func TestAlertsAndCodesNameEachOther(t *testing.T) {
	alerts := alertExpressions(t)
	for name, expr := range alerts {
		for _, code := range selectedCodes(expr) {
			if Code(code).Info().Meaning == "" {
				t.Errorf("%s selects the unknown code %s", name, code)
			}
		}
	}
	for _, info := range Codes() {
		for _, name := range info.Alerts {
			if alerts[name] == "" {
				t.Errorf("%s names the unknown alert %s", info.Code, name)
			}
		}
	}
}

func TestGeneralAlertsKnowTheSpecificOnes(t *testing.T) {
	alerts := alertExpressions(t)
	isSelected := func(info CodeInfo) bool {
		return slices.ContainsFunc(info.Alerts, func(name string) bool {
			return slices.Contains(selectedCodes(alerts[name]), string(info.Code))
		})
	}
	terms := []string{fmt.Sprintf("pgha:conditions:active{code!~%q}", codePattern(isSelected))}
	ofCluster := regexp.MustCompile(`^max by \(cluster(, rule)?\)`)
	for _, name := range slices.Sorted(maps.Keys(alerts)) {
		for _, scope := range []string{"cluster", "cluster, node"} {
			codes := codePattern(func(info CodeInfo) bool {
				namesNoNode := ofCluster.MatchString(alerts[name]) || info.Class == ClassOutage
				return slices.Contains(info.Alerts, name) && !isSelected(info) && namesNoNode == (scope == "cluster")
			})
			if codes != "" {
				terms = append(terms,
					fmt.Sprintf("unless (pgha:conditions:active{code=~%q} and on (%s) ALERTS{alertname=%q})", codes, scope, name))
			}
		}
	}
	const indent = "            "
	checkDerived(t, rulesPath, `(?m)(^ {12}(unless \()?pgha:conditions:active.*\n)+`, indent+strings.Join(terms, "\n"+indent)+"\n")

	expected := codePattern(func(info CodeInfo) bool { return info.Class == ClassRestart && info.Code != CodeMaintenance })
	checkDerived(t, rulesPath, `pgha_conditions\{.*?\}`, fmt.Sprintf("pgha_conditions{code=~%q}", expected))
}

func TestAlertsHaveTheSharedThresholds(t *testing.T) {
	for before, value := range map[string]float64{
		"expr: pgha_disk_free_bytes / pgha_disk_size_bytes < ": DiskCritical / 100.0,
		"etcd_server_quota_backend_bytes > ":                   EtcdSizeWarning / 100.0,
		"> on (cluster, node) group_left () ":                  SlotWarning / 100.0,
		`{certificate!="ca"} - time()) < `:                     CertificateWarning.Hours() / 24,
		"key_expiry_timestamp_seconds) - time() < ":            StoreKeyWarning.Hours() / 24,
		"check_last_success_timestamp_seconds)) > ":            RestoreCheckMaxAge.Hours() / 24,
	} {
		checkDerived(t, rulesPath, regexp.QuoteMeta(before)+`[\d.]+`, fmt.Sprint(before, value))
	}
}

// An alert that several conditions name, or one whose severity varies, has one of their severities.
func TestAlertsHaveTheSeverityOfTheirConditions(t *testing.T) {
	const pattern = `(?s)(- alert: (\w+)\n.*?\{severity: )(\w+)`
	severities := map[string][]Severity{}
	for _, info := range Codes() {
		for _, alert := range info.Alerts {
			severities[alert] = append(severities[alert], info.Severity, info.OtherSeverity)
		}
	}
	var rules []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(readText(t, rulesPath), -1) {
		head, allowed, severity := match[1], severities[match[2]], Severity(match[3])
		if len(allowed) > 0 && !slices.Contains(allowed, severity) {
			severity = allowed[0]
		}
		if severity == SeverityNote { // an early warning
			severity = SeverityWarning
		}
		rules = append(rules, head+string(severity))
	}
	checkDerived(t, rulesPath, pattern, rules...)
}

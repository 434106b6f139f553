package main

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func mustLoadResults(t *testing.T) []Result {
	t.Helper()
	results, err := loadResults("results")
	if err != nil {
		t.Fatal(err)
	}
	return results
}

func TestRemainingFindingsAreJustified(t *testing.T) {
	used := map[string]bool{}
	for _, r := range mustLoadResults(t) {
		for _, finding := range r.unexplained() {
			t.Errorf("%s: %q is left and has no reason: fix it in harden, or give the reason in reasons.go", r.Suite, finding)
		}
		for _, finding := range r.remainingFindings() {
			test, _, _ := strings.Cut(finding, " ")
			used[finding], used[test] = true, true
		}
	}
	seen := map[string]bool{}
	for _, r := range reasons {
		for _, f := range r.findings {
			if len(used) > 0 && !used[f] {
				t.Errorf("there is a reason for %q, which is found nowhere: take it out", f)
			}
			if seen[f] {
				t.Errorf("there are two reasons for %q", f)
			}
			seen[f] = true
		}
	}
}

func TestHardeningNeverLowersScores(t *testing.T) {
	for _, r := range mustLoadResults(t) {
		if len(r.Runs) != 1+len(profiles) {
			t.Errorf("%s: %d runs, want one before harden and one with each of %v", r.Suite, len(r.Runs), profiles)
			continue
		}
		for i, run := range r.Runs[1:] {
			if before := r.Runs[i]; run.Score < before.Score || run.LynisIndex < before.LynisIndex {
				t.Errorf("%s: the scores %s are lower than %s", r.Suite, describeStage(run.Profile), describeStage(before.Profile))
			}
		}
	}
}

func TestPageMatchesResults(t *testing.T) {
	page, err := os.ReadFile("../../../" + pageFile)
	if err != nil {
		t.Fatal(err)
	}
	want, err := fillPage(page, mustLoadResults(t))
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), string(page)); d != "" {
		t.Errorf("%s is not what the results say (-want +got):\n%s", pageFile, d)
	}
}

func TestFillPage(t *testing.T) {
	results := []Result{{Suite: "bookworm", Runs: []Run{{}, {Profile: "server"}, {Profile: "strict"}}}}
	page, err := fillPage([]byte("above\n"+pageBegin+"what was there\n"+pageEnd+"below\n"), results)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.HasPrefix(page, []byte("above\n"+pageBegin)) || !bytes.HasSuffix(page, []byte(pageEnd+"below\n")) ||
		bytes.Contains(page, []byte("what was there")) || !bytes.Contains(page, []byte("Debian 12")) {
		t.Errorf("page is\n%s", page)
	}
	if _, err := fillPage([]byte("no marks"), results); err == nil {
		t.Error("a page without marks is filled")
	}
}

func TestReadXCCDF(t *testing.T) {
	const results = `<Benchmark xmlns="http://checklists.nist.gov/xccdf/1.2"><Rule id="x" severity="low"><title>T</title></Rule><TestResult>
<rule-result idref="xccdf_org.ssgproject.content_rule_b"><result>fail</result></rule-result>
<rule-result idref="xccdf_org.ssgproject.content_rule_a"><result>fail</result></rule-result>
<rule-result idref="xccdf_org.ssgproject.content_rule_c"><result>pass</result></rule-result>
<rule-result idref="xccdf_org.ssgproject.content_rule_d"><result>notselected</result></rule-result>
<rule-result idref="xccdf_org.ssgproject.content_rule_e"><result>notapplicable</result></rule-result>
<rule-result idref="xccdf_org.ssgproject.content_rule_f"><result>error</result></rule-result>
<score system="urn:xccdf:scoring:default" maximum="100.000000">64.183632</score></TestResult></Benchmark>`
	var got Run
	if err := got.readXCCDF(strings.NewReader(results)); err != nil {
		t.Fatal(err)
	}
	want := Run{Score: 64.183632, Pass: 1, Fail: 2, NotApplicable: 1, Unknown: 1, CIS: []string{"a", "b"}}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("results (-want +got):\n%s", d)
	}
	for _, bad := range []string{"", "<Benchmark/>", results[:len(results)/2]} {
		if err := new(Run).readXCCDF(strings.NewReader(bad)); err == nil {
			t.Errorf("%q is taken for results", bad)
		}
	}
}

func TestReadLynis(t *testing.T) {
	const report = "# Lynis\nhardening_index=63\nwarning[]=MAIL-8818|Found a banner|-|-|\n" +
		"suggestion[]=SSH-7408|Consider hardening|AllowTcpForwarding (set YES to NO)|-|\nsuggestion[]=MAIL-8818|Again|-|-|\n"
	var got Run
	if err := got.readLynis(report); err != nil {
		t.Fatal(err)
	}
	want := []string{"MAIL-8818", "SSH-7408 AllowTcpForwarding (set YES to NO)"}
	if got.LynisIndex != 63 || !slices.Equal(got.Lynis, want) {
		t.Errorf("index %d, findings %q; want 63, %q", got.LynisIndex, got.Lynis, want)
	}
	if err := new(Run).readLynis("suggestion[]=A|b|-|-|\n"); err == nil {
		t.Error("a report without an index is taken")
	}
}

func TestReadHardenReport(t *testing.T) {
	const report = `{"profile":"strict","rules":[{"id":"a","status":"ok"},{"id":"b","status":"wrong"},{"id":"c","status":"skipped"},
{"id":"pg-d","status":"ok"},{"id":"pg-e","status":"failed"}]}`
	var got Run
	if err := got.readHardenReport(report); err != nil {
		t.Fatal(err)
	}
	want := Run{Host: Rules{OK: 1, Wrong: []string{"b"}, Skipped: []string{"c"}}, Postgres: Rules{OK: 1, Wrong: []string{"pg-e"}}}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("rules (-want +got):\n%s", d)
	}
	for _, bad := range []string{"", "{}"} {
		if err := new(Run).readHardenReport(bad); err == nil {
			t.Errorf("%q is taken for a report", bad)
		}
	}
}

package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/host/harden"
)

// These markers delimit the generated part of the page.
const (
	pageBegin = "<!-- measured by make scan: begin -->\n"
	pageEnd   = "<!-- measured by make scan: end -->\n"
)

// writePage puts the results of all releases into the page.
func writePage(file string) error {
	results, err := loadResults(resultsDir)
	if err != nil {
		return err
	}
	page, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read page: %w", err)
	}
	if page, err = fillPage(page, results); err != nil {
		return fmt.Errorf("fill %s: %w", filepath.Base(file), err)
	}
	if err := os.WriteFile(file, page, 0o644); err != nil {
		return fmt.Errorf("write page: %w", err)
	}
	return nil
}

func fillPage(page []byte, results []Result) ([]byte, error) {
	before, rest, ok := bytes.Cut(page, []byte(pageBegin))
	_, after, ok2 := bytes.Cut(rest, []byte(pageEnd))
	if !ok || !ok2 {
		return nil, fmt.Errorf("the page lacks the line %q or %q", strings.TrimSpace(pageBegin), strings.TrimSpace(pageEnd))
	}
	var measured strings.Builder
	for _, r := range results {
		r.render(&measured)
	}
	return slices.Concat(before, []byte(pageBegin), []byte(measured.String()), []byte(pageEnd), after), nil
}

var suiteNames = map[string]string{"bookworm": "Debian 12", "trixie": "Debian 13"}

func (r *Result) render(b *strings.Builder) {
	v := r.Versions
	fmt.Fprintf(b, "\n### %s\n\n", suiteNames[r.Suite])
	fmt.Fprintf(b, "Measured on %s: Debian %s, kernel %s, PostgreSQL %s, pgha %s; OpenSCAP %s with the profile\n",
		r.Date, v.Debian, v.Kernel, v.Postgres, v.Pgha, v.OpenSCAP)
	fmt.Fprintf(b, "`cis_level1_server` of ssg-debian %s; Lynis %s.\n\n", v.Content, v.Lynis)
	b.WriteString("| host | CIS level 1 score | rules passed | failed | not applicable | Lynis index | Lynis findings |\n|---|---:|---:|---:|---:|---:|---:|\n")
	for _, run := range r.Runs {
		fmt.Fprintf(b, "| %s | %.2f | %d | %d | %d | %d | %d |\n",
			describeStage(run.Profile), run.Score, run.Pass, run.Fail, run.NotApplicable, run.LynisIndex, len(run.Lynis))
	}
	b.WriteString("\nThese findings remain with the strict profile:\n\n| findings | reason |\n|---|---|\n")
	groups := map[int][]string{}
	for _, finding := range r.remainingFindings() {
		groups[reasonFor(finding)] = append(groups[reasonFor(finding)], finding)
	}
	for i, entry := range reasons {
		if found := groups[i]; len(found) > 0 {
			fmt.Fprintf(b, "| %s | %s |\n", joinAsCode(found, "<br>"), entry.text)
		}
	}
	for _, run := range r.Runs[1:max(1, len(r.Runs)-1)] {
		only := slices.DeleteFunc(slices.Concat(run.CIS, run.Lynis),
			func(f string) bool { return slices.Contains(r.remainingFindings(), f) })
		if len(only) > 0 {
			fmt.Fprintf(b, "\nThese findings also remain %s, because only strict fixes them: %s.\n",
				describeStage(run.Profile), joinAsCode(only, ", "))
		}
	}
	r.renderRules(b)
}

// renderRules writes pgha harden's own results for the strict profile.
func (r *Result) renderRules(b *strings.Builder) {
	b.WriteString("\nResults of `pgha harden check --profile strict`:\n\n" +
		"| host | host rules passed | failed | not applicable | PostgreSQL rules passed | failed | not applicable |\n" +
		"|---|---:|---:|---:|---:|---:|---:|\n")
	for _, run := range r.Runs {
		fmt.Fprintf(b, "| %s | %d | %d | %d | %d | %d | %d |\n", describeStage(run.Profile),
			run.Host.OK, len(run.Host.Wrong), len(run.Host.Skipped), run.Postgres.OK, len(run.Postgres.Wrong), len(run.Postgres.Skipped))
	}
	first, last := r.Runs[0], r.Runs[len(r.Runs)-1]
	if len(first.Postgres.Wrong) > 0 {
		fmt.Fprintf(b, "\nThese PostgreSQL rules failed before hardening: %s.\n", joinAsCode(first.Postgres.Wrong, ", "))
	}
	for _, id := range slices.Concat(last.Host.Wrong, last.Postgres.Wrong) {
		fmt.Fprintf(b, "\nThe rule `%s` needs a manual fix (%s).\n", id, ruleReason(id))
	}
}

// ruleReason returns a rule's risk text, which explains why pgha harden apply leaves the fix to the operator.
func ruleReason(id string) string {
	if rule, err := harden.Find(id); err == nil {
		return rule.Risk
	}
	return ""
}

func joinAsCode(findings []string, sep string) string {
	var all []string
	for _, f := range findings {
		all = append(all, "`"+strings.ReplaceAll(f, "|", "¦")+"`")
	}
	return strings.Join(all, sep)
}

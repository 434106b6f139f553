package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"pgha/internal/host/harden"
)

// maxListedRules is the number of rules that a summary lists one by one.
const maxListedRules = 4

// hardenView words the results and the questions of pgha harden. Without verbose, it summarizes by group.
type hardenView struct {
	options harden.Options
	verbose bool
}

// findRule also serves for a recorded rule that this version no longer has.
func findRule(id string) harden.Rule {
	rule, _ := harden.Find(id)
	rule.Group = cmp.Or(rule.Group, "Other")
	return rule
}

func isClusterRule(id string) bool { return findRule(id).Group == harden.GroupPostgres }

// ruleIDs returns the rules that have one of the statuses.
func ruleIDs(report harden.Report, statuses ...harden.Status) (ids []string) {
	for _, r := range report.Results {
		if slices.Contains(statuses, r.Status) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// countByGroup returns the groups of the rules in their order, and the number of rules in each.
func countByGroup(ids []string) (groups []string, counts map[string]int) {
	counts = map[string]int{}
	for _, id := range ids {
		group := findRule(id).Group
		if counts[group] == 0 {
			groups = append(groups, group)
		}
		counts[group]++
	}
	return groups, counts
}

func countRules(n int) string {
	if n == 1 {
		return "1 rule"
	}
	return fmt.Sprintf("%d rules", n)
}

// splitByScope separates the rules that change this host from those that change the cluster.
func splitByScope(ids []string) (hostRules, clusterRules []string) {
	for _, id := range ids {
		if isClusterRule(id) {
			clusterRules = append(clusterRules, id)
		} else {
			hostRules = append(hostRules, id)
		}
	}
	return hostRules, clusterRules
}

// describeScope returns a text such as "50 rules on this host, and 4 rules for PostgreSQL on all nodes".
func describeScope(ids []string) string {
	hostRules, clusterRules := splitByScope(ids)
	var parts []string
	if len(hostRules) > 0 {
		parts = append(parts, countRules(len(hostRules))+" on this host")
	}
	if len(clusterRules) > 0 {
		parts = append(parts, countRules(len(clusterRules))+" for PostgreSQL on all nodes")
	}
	return strings.Join(parts, ", and ")
}

func ruleFlags(ids []string) (flags string) {
	for _, id := range ids {
		flags += " --rule " + id
	}
	return flags
}

// selection returns the flags that select the same rules again.
func (v hardenView) selection() string {
	if len(v.options.IDs) == 0 && v.options.Profile != harden.Server {
		return " --profile " + string(v.options.Profile)
	}
	return ruleFlags(v.options.IDs)
}

var hardenStatusLabels = map[harden.Status]string{harden.Noncompliant: "open", harden.Conflict: "CHANGED", harden.Failed: "FAILED"}

func printRuleResult(w io.Writer, r harden.Result, verbose bool) {
	label, indent := cmp.Or(hardenStatusLabels[r.Status], string(r.Status)), strings.Repeat(" ", 9)
	if verbose {
		fmt.Fprintf(w, "%-8s %-32s %s\n", label, r.ID, r.Title)
	} else {
		fmt.Fprintf(w, "%-8s %s\n", label, r.ID)
	}
	for i := range r.Found {
		if verbose && r.Status != harden.Applied {
			fmt.Fprintf(w, "%sfound %s; wanted %s\n", indent, r.Found[i], r.Wanted[i])
		} else if i == 0 && r.Status == harden.Noncompliant {
			fmt.Fprintf(w, "%sfound %s\n", indent, r.Found[i])
		}
	}
	if r.Note != "" {
		fmt.Fprintf(w, "%s%s\n", indent, strings.ReplaceAll(strings.TrimSpace(r.Note), "\n", "\n"+indent))
	}
	if r.Reboot {
		fmt.Fprintf(w, "%sfully in force after the next boot\n", indent)
	}
}

// printRules prints the rules that have one of the statuses, and without verbose only the first few.
func (v hardenView) printRules(w io.Writer, report harden.Report, statuses ...harden.Status) {
	results := slices.DeleteFunc(slices.Clone(report.Results), func(r harden.Result) bool { return !slices.Contains(statuses, r.Status) })
	for i, r := range results {
		if i == maxListedRules && !v.verbose {
			fmt.Fprintf(w, "and %d more\n", len(results)-i)
			break
		}
		printRuleResult(w, r, v.verbose)
	}
	if len(results) > 0 {
		fmt.Fprintln(w)
	}
}

func (v hardenView) printCheck(w io.Writer, report harden.Report, drift []harden.Finding) {
	applicable := ruleIDs(report, harden.OK, harden.Noncompliant, harden.Failed)
	switch {
	case v.verbose:
		v.printRules(w, report, harden.OK, harden.Noncompliant, harden.Failed, harden.Skipped)
	case len(v.options.IDs) > 0:
		v.printRules(w, report, harden.Noncompliant, harden.Failed, harden.Skipped)
	case report.Count(harden.Noncompliant) <= maxListedRules:
		v.printRules(w, report, harden.Noncompliant, harden.Failed)
	default:
		v.printRules(w, report, harden.Failed)
	}
	groups, all := countByGroup(applicable)
	_, met := countByGroup(ruleIDs(report, harden.OK))
	for _, group := range groups {
		fmt.Fprintf(w, "%-24s %2d of %2d met\n", group, met[group], all[group])
	}
	for i, f := range drift {
		if i == maxListedRules && !v.verbose {
			fmt.Fprintf(w, "and %d more\n", len(drift)-i)
			break
		}
		fmt.Fprintf(w, "changed since apply: %s (%s)\n", f.Text, strings.Join(f.Rules, ", "))
	}
	fmt.Fprintf(w, "\nThis host meets %d of %s.", report.Count(harden.OK), countRules(len(applicable)))
	if skipped := report.Count(harden.Skipped); skipped > 0 {
		fmt.Fprintf(w, " Not applicable here: %s.", countRules(skipped))
	}
	fmt.Fprintln(w)
	if !report.IsCompliant() && !v.verbose {
		fmt.Fprintf(w, "To see each rule:\n  pgha harden check%s --verbose\n", v.selection())
	}
	if report.Count(harden.Noncompliant) > 0 {
		fmt.Fprintf(w, "To apply the open rules:\n  pgha harden apply%s\n", v.selection())
	}
}

func printGroupCounts(w io.Writer, ids []string) {
	groups, counts := countByGroup(ids)
	for _, group := range groups {
		fmt.Fprintf(w, "  %-24s %s\n", group, countRules(counts[group]))
	}
}

// applyQuestion lists what apply changes, by scope. It leaves out the rules that only the operator can meet.
func (v hardenView) applyQuestion(changes []harden.Change, report harden.Report) string {
	changesOf := func(id string) []harden.Change {
		return slices.DeleteFunc(slices.Clone(changes), func(c harden.Change) bool { return !slices.Contains(c.Rules, id) })
	}
	ids := slices.DeleteFunc(ruleIDs(report, harden.Noncompliant), func(id string) bool { return len(changesOf(id)) == 0 })
	hostRules, clusterRules := splitByScope(ids)
	listsAll := v.verbose || len(ids) <= maxListedRules
	var out strings.Builder
	omittedNotices := 0
	describe := func(id string) {
		// The side effects of a strict rule are the reason why it is one.
		if rule := findRule(id); listsAll || rule.Profile == harden.Strict && rule.Risk != "" {
			fmt.Fprintf(&out, "  %s: %s\n", rule.ID, rule.Title)
			if rule.Risk != "" {
				fmt.Fprintf(&out, "    notice: %s\n", rule.Risk)
			}
		} else if rule.Risk != "" {
			omittedNotices++
		}
	}
	if len(hostRules) > 0 {
		out.WriteString("This changes, on this host:\n")
	}
	if !listsAll {
		printGroupCounts(&out, hostRules)
	}
	for _, id := range hostRules {
		describe(id)
	}
	if len(clusterRules) > 0 {
		out.WriteString("This changes PostgreSQL's settings, on all nodes:\n")
	}
	for _, id := range clusterRules {
		describe(id)
		for _, change := range changesOf(id) {
			fmt.Fprintf(&out, "  %s\n", strings.TrimSuffix(change.After, " on all nodes"))
		}
	}
	if omittedNotices > 0 {
		fmt.Fprintf(&out, "To read about the side effects of %s first, add --verbose.\n", countRules(omittedNotices))
	}
	out.WriteString("To see each change, add --dry-run. pgha harden revert undoes them.\nContinue?")
	return out.String()
}

// printApplied prints the rules that need attention, the result, and what to do next.
func (v hardenView) printApplied(w io.Writer, report harden.Report) {
	listed := []harden.Status{harden.Noncompliant, harden.Conflict, harden.Failed}
	unmet := ruleIDs(report, listed...)
	if v.verbose {
		listed = append(listed, harden.Applied)
	}
	v.printRules(w, report, listed...)
	if len(unmet) > 0 {
		fmt.Fprintf(w, "Still not met: %s. For the details:\n  pgha harden check%s --verbose\n", countRules(len(unmet)), v.selection())
	}
	applied := ruleIDs(report, harden.Applied)
	switch {
	case len(applied) > 0:
		fmt.Fprintf(w, "Applied %s.\n", describeScope(applied))
	case len(unmet) > 0:
		fmt.Fprintln(w, "Nothing was changed.")
		return
	default:
		fmt.Fprintln(w, "Nothing was changed: every rule that applies to this host is met.")
		return
	}
	if slices.ContainsFunc(report.Results, func(r harden.Result) bool { return r.Reboot }) {
		fmt.Fprintln(w, "The hardening is fully in force after the next boot.")
	}
	if hostRules, _ := splitByScope(applied); len(hostRules) > 0 {
		fmt.Fprintln(w, "Test a second SSH login now, before you close this session.")
	}
	if len(v.options.IDs) > 0 {
		fmt.Fprintf(w, "To undo:\n  pgha harden revert%s\n", ruleFlags(applied))
	} else {
		fmt.Fprintln(w, "To undo all hardening:\n  pgha harden revert")
	}
}

func (v hardenView) revertQuestion(ids []string) string {
	var out strings.Builder
	fmt.Fprintf(&out, "This reverts %s:\n", describeScope(ids))
	if v.verbose || len(ids) <= maxListedRules {
		fmt.Fprintf(&out, "  %s\n", strings.Join(ids, "\n  "))
	} else {
		printGroupCounts(&out, ids)
	}
	return out.String() + "Continue?"
}

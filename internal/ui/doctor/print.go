package doctor

import (
	"fmt"
	"io"
	"strings"

	"pgha/api"
)

// Print is [PrintWrapped] for a pipe or a file.
func Print(w io.Writer, r Report, showAll bool) { PrintWrapped(w, r, showAll, 0) }

// PrintWrapped writes a report as text: the result, the findings, worst first, and the checklist. showAll adds the findings that
// follow from others, and the passed checks.
func PrintWrapped(w io.Writer, r Report, showAll bool, width Width) {
	if !showAll {
		r = omitChecklistNotes(r)
	}
	var b strings.Builder
	b.WriteString(width.wrap("", summaryText(r)+" "+formatCount(len(r.Passed), "check", "checks")+" passed."))
	if len(r.Findings) > 0 {
		b.WriteString("\n")
		printFindings(&b, r, showAll, width)
	}
	printChecklist(&b, r, showAll, width)
	if showAll {
		b.WriteString("\n")
		for _, p := range r.Passed {
			b.WriteString(width.wrap(fmt.Sprintf("passed  %-22s ", p.ID), p.Looks))
		}
	}
	_, _ = io.WriteString(w, b.String()) // a write error cannot be reported anywhere
}

func printFindings(b *strings.Builder, r Report, showAll bool, width Width) {
	hidden := 0
	for _, f := range r.Findings {
		switch {
		case f.Follows != "" && !showAll:
			hidden++
		case f.Severity == Note && !showAll:
			b.WriteString(width.wrap("note: ", headline(f)))
		default:
			printFinding(b, r, f, showAll, width)
		}
	}
	if hidden > 0 {
		fmt.Fprintf(b, "%s from these (--all)\n", formatCount(hidden, "more finding follows", "more findings follow"))
	}
	b.WriteString(width.Advice("", "More about a finding: pgha doctor explain ID"))
}

func printFinding(b *strings.Builder, r Report, f Finding, showAll bool, width Width) {
	b.WriteString(width.wrap(strings.ToUpper(f.Severity.String())+": ", headline(f)))
	b.WriteString(width.wrap(indent, f.Why))
	if f.Command != "" {
		where := ""
		if len(f.On) > 0 && (len(f.On) > 1 || f.On[0] != r.SeenBy) {
			where = "on " + api.AndList(f.On) + ": "
		}
		b.WriteString(width.Advice("  -> ", where+api.Printable(f.Command)))
	}
	if showAll && len(f.NotMade) > 0 {
		b.WriteString(width.wrap(indent, "(skipped: "+strings.Join(f.NotMade, ", ")+")"))
	}
	if f.Follows != "" {
		fmt.Fprintf(b, "     (follows from: %s)\n", f.Follows)
	}
}

func headline(f Finding) string { return nodePrefix(f) + api.Printable(f.Found) + " [" + f.ID + "]" }

func nodePrefix(f Finding) string {
	if len(f.Nodes) == 0 {
		return ""
	}
	return api.AndList(f.Nodes) + ": "
}

func summaryText(r Report) string {
	var parts []string
	for _, s := range []Severity{Critical, Unknown, Warning} {
		switch n := r.Count(s); {
		case n == 0:
		case s == Unknown:
			parts = append(parts, formatCount(n, "gap in the checks", "gaps in the checks"))
		case s == Warning:
			parts = append(parts, formatCount(n, "warning", "warnings"))
		default:
			parts = append(parts, formatCount(n, "critical problem", "critical problems"))
		}
	}
	if len(parts) == 0 {
		return "Nothing is wrong."
	}
	return "Found " + api.AndList(parts) + "."
}

// Explain returns a check's subject, impact and remedy in Markdown.
func (c Check) Explain() string {
	where := "once for the cluster"
	switch {
	case c.dataOnly:
		where = "on each data node"
	case c.node != nil:
		where = "on each node"
	}
	return fmt.Sprintf("`%s` checks %s. It runs %s.\n\n* Why it matters: %s\n* How to fix it: %s\n",
		c.ID, c.Subject, where, c.Impact, c.Remedy)
}

package doctor

import (
	"fmt"
	"io"
	"strings"

	"pgha/api"
)

// Print writes a report as text: the findings, worst first, and the number of passed checks. showAll adds the findings that
// follow from others, and the passed checks.
func Print(w io.Writer, r Report, showAll bool) {
	var b strings.Builder
	hidden := 0
	for _, f := range r.Findings {
		switch {
		case f.Follows != "" && !showAll:
			hidden++
		case f.Severity == Note && !showAll:
			fmt.Fprintf(&b, "note: %s%s [%s]\n", nodePrefix(f), api.Printable(f.Found), f.ID)
		default:
			printFinding(&b, r, f, showAll)
		}
	}
	if hidden > 0 {
		fmt.Fprintf(&b, "%s from these (--all)\n", formatCount(hidden, "more finding follows", "more findings follow"))
	}
	if len(r.Findings) > 0 {
		b.WriteString("\n")
	}
	if showAll {
		for _, p := range r.Passed {
			fmt.Fprintf(&b, "passed  %-22s %s\n", p.ID, p.Looks)
		}
	}
	fmt.Fprintf(&b, "%s %s passed.", summaryText(r), formatCount(len(r.Passed), "check", "checks"))
	if len(r.Findings) > 0 {
		b.WriteString(" More about a finding: pgha doctor explain ID")
	}
	b.WriteString("\n")
	_, _ = io.WriteString(w, b.String()) // a write error cannot be reported anywhere
}

func printFinding(b *strings.Builder, r Report, f Finding, showAll bool) {
	fmt.Fprintf(b, "%s: %s%s [%s]\n", strings.ToUpper(f.Severity.String()), nodePrefix(f), api.Printable(f.Found), f.ID)
	fmt.Fprintf(b, "     %s\n", f.Why)
	if f.Command != "" {
		where := ""
		if len(f.On) > 0 && (len(f.On) > 1 || f.On[0] != r.SeenBy) {
			where = "on " + api.AndList(f.On) + ": "
		}
		fmt.Fprintf(b, "  -> %s%s\n", where, api.Printable(f.Command))
	}
	if showAll && len(f.NotMade) > 0 {
		fmt.Fprintf(b, "     (skipped: %s)\n", strings.Join(f.NotMade, ", "))
	}
	if f.Follows != "" {
		fmt.Fprintf(b, "     (follows from: %s)\n", f.Follows)
	}
}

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
			parts = append(parts, fmt.Sprintf("%d undetermined", n))
		case s == Warning && n > 1:
			parts = append(parts, fmt.Sprintf("%d warnings", n))
		default:
			parts = append(parts, fmt.Sprintf("%d %s", n, s))
		}
	}
	if len(parts) == 0 {
		return "Nothing is wrong."
	}
	return api.AndList(parts) + "."
}

// Explain writes a check's subject, impact and remedy.
func Explain(w io.Writer, c Check) {
	where := "the cluster"
	switch {
	case c.dataOnly:
		where = "each data node"
	case c.node != nil:
		where = "each node"
	}
	fmt.Fprintf(w, "%s: %s (%s)\n\nWhy it matters  %s\nHow to fix it  %s\n", c.ID, c.Subject, where, c.Impact, c.Remedy)
}

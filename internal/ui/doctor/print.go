package doctor

import (
	"fmt"
	"io"
	"strings"

	"pgha/api"
)

// Print writes a report for people: the worst first, and of what is fine a number.
// With everything, also what follows from something else and what is fine.
func Print(w io.Writer, r Report, everything bool) {
	var b strings.Builder
	hidden := 0
	for _, f := range r.Findings {
		switch {
		case f.Follows != "" && !everything:
			hidden++
		case f.Severity == Note && !everything:
			fmt.Fprintf(&b, "note: %s%s [%s]\n", of(f), api.Printable(f.Found), f.ID)
		default:
			printFinding(&b, r, f, everything)
		}
	}
	if hidden > 0 {
		fmt.Fprintf(&b, "%s from these (--all)\n", number(hidden, "more finding follows", "more findings follow"))
	}
	if len(r.Findings) > 0 {
		b.WriteString("\n")
	}
	if everything {
		for _, p := range r.Passed {
			fmt.Fprintf(&b, "passed  %-22s %s\n", p.ID, p.Looks)
		}
	}
	fmt.Fprintf(&b, "%s %s passed.", verdictText(r), number(len(r.Passed), "check", "checks"))
	if len(r.Findings) > 0 {
		b.WriteString(" More about a finding: pgha doctor explain ID")
	}
	b.WriteString("\n")
	_, _ = io.WriteString(w, b.String()) // there is nobody to tell that nobody reads
}

func printFinding(b *strings.Builder, r Report, f Finding, everything bool) {
	fmt.Fprintf(b, "%s: %s%s [%s]\n", strings.ToUpper(f.Severity.String()), of(f), api.Printable(f.Found), f.ID)
	fmt.Fprintf(b, "     %s\n", f.Why)
	if f.Command != "" {
		where := ""
		if len(f.On) > 0 && (len(f.On) > 1 || f.On[0] != r.SeenBy) {
			where = "on " + list(f.On) + ": "
		}
		fmt.Fprintf(b, "  -> %s%s\n", where, api.Printable(f.Command))
	}
	if everything && len(f.NotMade) > 0 {
		fmt.Fprintf(b, "     (not made: %s)\n", strings.Join(f.NotMade, ", "))
	}
	if f.Follows != "" {
		fmt.Fprintf(b, "     (follows from: %s)\n", f.Follows)
	}
}

// of names the nodes that a finding is about.
func of(f Finding) string {
	if len(f.Nodes) == 0 {
		return ""
	}
	return list(f.Nodes) + ": "
}

func verdictText(r Report) string {
	var parts []string
	for _, s := range []Severity{Critical, CannotTell, Warning} {
		switch n := r.Count(s); {
		case n == 0:
		case s == CannotTell:
			parts = append(parts, fmt.Sprintf("%d that cannot be told", n))
		case s == Warning && n > 1:
			parts = append(parts, fmt.Sprintf("%d warnings", n))
		default:
			parts = append(parts, fmt.Sprintf("%d %s", n, s))
		}
	}
	if len(parts) == 0 {
		return "Nothing is wrong."
	}
	return list(parts) + "."
}

// Explain writes what a check looks at, why, and how what it finds is mended.
func Explain(w io.Writer, c Check) {
	where := "the cluster"
	switch {
	case c.data:
		where = "each data node"
	case c.node != nil:
		where = "each node"
	}
	fmt.Fprintf(w, "%s: %s (%s)\n\nWhy it matters  %s\nHow to fix it  %s\n", c.ID, c.Looks, where, c.Why, c.Mend)
}

package doctor

import (
	"fmt"
	"slices"
	"strings"

	"pgha/api"
)

// omitChecklistNotes removes the notes that only repeat an item of the checklist.
func omitChecklistNotes(r Report) Report {
	r.Findings = slices.DeleteFunc(slices.Clone(r.Findings), func(f Finding) bool {
		hasItem := slices.ContainsFunc(r.Checklist, func(item api.ChecklistItem) bool { return item.ID == f.ID })
		return hasItem && f.Severity == Note && f.ID != "restore-check" // that note says why the item stays open
	})
	return r
}

// printChecklist writes a row for each item. It names the items by their IDs, which [api.SkipItemCommand] takes.
func printChecklist(b *strings.Builder, r Report, showAll bool, width Width) {
	if len(r.Checklist) == 0 {
		return
	}
	fmt.Fprintf(b, "\nChecklist for production: %s", r.Checklist.Summary())
	if r.Worst == Critical && !showAll { // the rows would push the problem off the screen
		b.WriteString(" (--all lists it)\n")
		return
	}
	b.WriteString("\n")
	for _, item := range r.Checklist {
		if item.Done {
			fmt.Fprintf(b, "  %-7s %s\n", item.State(), item.ID)
		} else {
			fmt.Fprintf(b, "  %-7s %-19s %s\n", item.State(), item.ID, item.Command)
		}
	}
	if len(r.Checklist.Open()) > 0 {
		b.WriteString(width.Advice("", "To skip an item that another tool covers: "+api.SkipItemCommand))
	}
	b.WriteString(width.wrap("", "Unless other tools protect the hosts, also use pgha firewall and pgha harden."))
}

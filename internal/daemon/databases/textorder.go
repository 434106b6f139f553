package databases

import (
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/pg/collation"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

// orderLack says what it means that text was sorted by another version than the
// host's. What does no harm is for the primary to tell.
func orderLack(need postgres.Need, replica bool) (l api.Lack, told bool) {
	library := collation.Glibc
	if need.ICU {
		library = collation.ICU
	}
	in := databasesText(need.Databases)
	l = api.Lack{Kind: need.Kind, What: "order of " + need.Name}
	l.Text = fmt.Sprintf("%s was sorted by %s %s, and this host has %s: ", in, library, need.Want, need.Have)
	changed := collation.Compare(library, need.Name, need.Want, need.Have)
	harmless := changed == collation.Same || !need.Sorted
	switch {
	case !need.Sorted:
		l.Text += "no index depends on it, only the version on record is old"
	case changed == collation.Same:
		l.Text += "the order is the same, only the version on record is old"
	case changed == collation.Changed:
		l.Text += "the order has changed, so that indexes miss rows here and let duplicates in"
		l.Fails = fmt.Sprintf("sorts %s otherwise than %s, whose indexes would miss rows", need.Name, in)
	default:
		l.Text += "whether the order has changed is not known; if it has, indexes miss rows here"
	}
	l.Mend = orderRemedy(need.Databases, !harmless)
	if replica {
		l.Mend = "bring both data nodes to the same release of the system, then: " + l.Mend
	}
	return l, !replica || !harmless
}

// orderRemedy makes the indexes of databases anew where that is needed, and notes the
// version that they are sorted by.
func orderRemedy(databases []string, reindex bool) string {
	const command = "pgha collation reindex"
	if !reindex {
		return "pgha collation refresh" // of all, as that hides nothing
	}
	if len(databases) > namesTold {
		return command
	}
	var do []string
	for _, d := range databases {
		do = append(do, command+" "+sqladmin.QuoteShell(d))
	}
	return strings.Join(do, "; ")
}

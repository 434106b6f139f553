package reindex

import (
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/collation"
)

func reindexCommand(database string) string {
	return "pgha collation reindex " + remedy.Quote(database)
}

func describeMismatch(o collation.Order) string {
	text := fmt.Sprintf("%s was sorted by %s %s, and the hosts have %s", o.Locale, o.Library, o.Recorded, o.Version)
	switch o.Change {
	case collation.Same:
		return text + ", which sorts the same way"
	case collation.Changed:
		return text + ", which sorts differently"
	}
	return text + ", which may sort differently"
}

func planRefresh(ctx context.Context, n *node.Node, req api.CollationRequest) (api.Plan, error) {
	o, err := observeAgreeing(ctx, n, req.Database)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Refresh the recorded collation versions"}
	var skipped []string
	for _, name := range o.databases {
		for _, coll := range o.nodes[o.primary][name].UsedMismatches() {
			if coll.Doubtful() {
				skipped = append(skipped, fmt.Sprintf("%s: %s.", name, describeMismatch(coll)))
			} else {
				p.Steps = append(p.Steps, fmt.Sprintf("%s: %s.", name, describeMismatch(coll)))
			}
		}
	}
	if len(skipped) > 0 {
		p.Warning = "Skipped until the indexes are rebuilt (pgha collation reindex): " + strings.Join(skipped, " ")
	}
	return p, nil
}

func planReindex(ctx context.Context, n *node.Node, req api.CollationRequest) (api.Plan, error) {
	o, err := observeAgreeing(ctx, n, req.Database)
	if err != nil {
		return api.Plan{}, err
	}
	return o.reindexPlan(), nil
}

func (o observation) reindexPlan() api.Plan {
	p := api.Plan{Title: "Rebuild indexes that depend on changed collations"}
	var largest int64
	var locks, rules []string
	for _, name := range o.databases {
		d := o.nodes[o.primary][name]
		for _, coll := range d.UsedMismatches() {
			step := fmt.Sprintf("%s: %s.", name, describeMismatch(coll))
			if coll.Doubtful() {
				step += fmt.Sprintf(" %d indexes (%s) are rebuilt, one after the other.",
					coll.Indexes, config.FormatBytes(uint64(coll.Bytes)))
			}
			p.Steps = append(p.Steps, step)
			if coll.Change != collation.Same {
				rules = append(rules, coll.Rules...)
			}
		}
		for _, i := range d.Indexes {
			if largest = max(largest, i.Bytes); i.BlocksWrites {
				locks = append(locks, i.Table)
			}
		}
	}
	if len(p.Steps) == 0 {
		return p
	}
	p.Steps = append(p.Steps, "Then the collation versions are refreshed, except where duplicates were found.")
	if largest > 0 {
		p.Clients = fmt.Sprintf("Reads and writes continue. Each data node temporarily needs %s of free space.",
			config.FormatBytes(uint64(largest)))
	}
	if len(locks) > 0 {
		p.Clients += fmt.Sprintf(" Writes to %s are blocked while an exclusion constraint's index is rebuilt.", abbreviateList(locks))
	}
	if len(rules) > 0 {
		p.Warning = fmt.Sprintf("Reindexing does not fix rows that are misplaced under the new collation. "+
			"These are checked afterwards: %s.", abbreviateList(rules))
	}
	return p
}

func abbreviateList(names []string) string {
	const maxNames = 5
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}

// needsReindexError refuses to record new versions before the indexes are rebuilt.
func needsReindexError(database string, skipped []collation.Order) error {
	return cluster.Errorf(cluster.CodeConflict, "database %s was not refreshed: %s, and %d indexes use that collation: %s",
		database, describeMismatch(skipped[0]), skipped[0].Indexes, reindexCommand(database))
}

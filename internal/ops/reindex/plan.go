package reindex

import (
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/collation"
	"pgha/internal/pg/sqladmin"
)

func reindexCommand(database string) string {
	return "pgha collation reindex " + sqladmin.QuoteShell(database)
}

func describeMismatch(o collation.Order) string {
	text := fmt.Sprintf("%s was sorted by %s %s, and the hosts have %s", o.Locale, o.Library, o.Recorded, o.Version)
	switch o.Change {
	case collation.Same:
		return text + ", which sorts alike"
	case collation.Changed:
		return text + ", which sorts otherwise"
	}
	return text + "; whether that sorts otherwise is not known"
}

func planRefresh(ctx context.Context, n *node.Node, req api.CollationRequest) (api.Plan, error) {
	o, err := observe(ctx, n, req.Database)
	if err == nil {
		err = o.checkNodesAgree()
	}
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Put on record by which versions text is sorted"}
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
		p.Warning = "This stays as it is until its indexes are made again (pgha collation reindex): " + strings.Join(skipped, " ")
	}
	return p, nil
}

func planReindex(ctx context.Context, n *node.Node, req api.CollationRequest) (api.Plan, error) {
	o, err := observe(ctx, n, req.Database)
	if err == nil {
		err = o.checkNodesAgree()
	}
	if err != nil {
		return api.Plan{}, err
	}
	return o.reindexPlan(), nil
}

func (o observation) reindexPlan() api.Plan {
	p := api.Plan{Title: "Make indexes on text again"}
	var largest int64
	var locks, rules []string
	for _, name := range o.databases {
		d := o.nodes[o.primary][name]
		for _, coll := range d.UsedMismatches() {
			step := fmt.Sprintf("%s: %s.", name, describeMismatch(coll))
			if coll.Doubtful() {
				step += fmt.Sprintf(" %d indexes (%s) are made again, one after the other.",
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
	p.Steps = append(p.Steps, "Then the hosts' versions are put on record, but for what has duplicates.")
	if largest > 0 {
		p.Clients = fmt.Sprintf("They go on reading and writing. The disk needs room for %s more meanwhile, on each data node.",
			config.FormatBytes(uint64(largest)))
	}
	if len(locks) > 0 {
		p.Clients += fmt.Sprintf(" Nobody can write to %s while an exclusion constraint's index is made.", abbreviateList(locks))
	}
	if len(rules) > 0 {
		p.Warning = fmt.Sprintf("An index does not fix rows that are in the wrong place in this order. They are looked for afterwards: %s.", abbreviateList(rules))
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
	return cluster.Errorf(cluster.CodeConflict, "database %s stays as it is: %s, and %d indexes are in that order: %s",
		database, describeMismatch(skipped[0]), skipped[0].Indexes, reindexCommand(database))
}

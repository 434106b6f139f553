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

// remedy makes the indexes of a database anew.
func remedy(database string) string { return "pgha collation reindex " + sqladmin.QuoteShell(database) }

// why says what is the matter with an order.
func why(o collation.Order) string {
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
		err = o.unlike()
	}
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Put on record by which versions text is sorted"}
	var left []string
	for _, name := range o.databases {
		for _, order := range o.nodes[o.primary][name].Used() {
			if order.Doubtful() {
				left = append(left, fmt.Sprintf("%s: %s.", name, why(order)))
			} else {
				p.Steps = append(p.Steps, fmt.Sprintf("%s: %s.", name, why(order)))
			}
		}
	}
	if len(left) > 0 {
		p.Warning = "This stays as it is until its indexes are made again (pgha collation reindex): " + strings.Join(left, " ")
	}
	return p, nil
}

func planReindex(ctx context.Context, n *node.Node, req api.CollationRequest) (api.Plan, error) {
	o, err := observe(ctx, n, req.Database)
	if err == nil {
		err = o.unlike()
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
		for _, order := range d.Used() {
			step := fmt.Sprintf("%s: %s.", name, why(order))
			if order.Doubtful() {
				step += fmt.Sprintf(" %d indexes (%s) are made again, one after the other.", order.Indexes, config.FormatBytes(uint64(order.Bytes)))
			}
			p.Steps = append(p.Steps, step)
			if order.Change != collation.Same {
				rules = append(rules, order.Rules...)
			}
		}
		for _, i := range d.Indexes {
			if largest = max(largest, i.Bytes); i.Locks {
				locks = append(locks, i.Table)
			}
		}
	}
	if len(p.Steps) == 0 {
		return p
	}
	p.Steps = append(p.Steps, "Then the hosts' versions are put on record, but for what has duplicates.")
	if largest > 0 {
		p.Clients = fmt.Sprintf("They go on reading and writing. The disk needs room for %s more meanwhile, on each data node.", config.FormatBytes(uint64(largest)))
	}
	if len(locks) > 0 {
		p.Clients += fmt.Sprintf(" Nobody can write to %s while an exclusion constraint's index is made.", few(locks))
	}
	if len(rules) > 0 {
		p.Warning = fmt.Sprintf("An index does not fix rows that are in the wrong place in this order. They are looked for afterwards: %s.", few(rules))
	}
	return p
}

// few names some of many.
func few(names []string) string {
	const told = 5
	if len(names) > told {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:told], ", "), len(names)-told)
	}
	return strings.Join(names, ", ")
}

// stays refuses what cannot be put on record.
func stays(database string, left []collation.Order) error {
	return cluster.Errorf(cluster.CodeConflict, "database %s stays as it is: %s, and %d indexes are in that order: %s", database, why(left[0]), left[0].Indexes, remedy(database))
}

package partial

import (
	"context"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/node"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/sidecopy"
	"pgha/internal/pg/postgres/tablerestore"
)

// previewTimeout keeps a damaged or busy primary from delaying the plan.
const previewTimeout = 10 * time.Second

func planTable(ctx context.Context, n *node.Node, req api.TableRequest) (api.Plan, error) {
	schema, err := checkTable(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	live := previewTable(ctx, n, req, schema)
	if live != nil && live.Check() != nil {
		return api.Plan{}, live.Check()
	}
	c, err := sidecopy.ChooseHost(ctx, n, req.BesideRequest)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Restore table %s as of %s", req.Table, c.To), Steps: []string{c.DescribeSource()}}
	describeLoad(&p, live, schema)
	return p, nil
}

// previewTable returns nil if a database cannot be read.
func previewTable(ctx context.Context, n *node.Node, req api.TableRequest, schema string) *tablerestore.Preview {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	r := tablerestore.Request{Table: req.Table, Databases: []string{req.Database}, Schema: schema, Live: n.ConnectPrimary}
	if req.Database == "" {
		all, err := external.NamesIn(ctx, pgsession.Connector(r.Live), "postgres", external.OpenDatabasesSQL)
		if err != nil {
			return nil
		}
		r.Databases = all
	}
	preview, err := r.Preview(ctx)
	if err != nil {
		return nil
	}
	return &preview
}

// describeLoad adds the sentences that can apply to the steps, and the others to the details. live is nil if nothing is known.
func describeLoad(p *api.Plan, live *tablerestore.Preview, schema string) {
	add := func(applies bool, sentence string) {
		if applies {
			p.Steps = append(p.Steps, sentence)
		} else {
			p.Details = append(p.Details, sentence)
		}
	}
	exists := live != nil && len(live.Tables) == 1
	isGone := live != nil && len(live.Tables) == 0
	if exists {
		t := live.Tables[0]
		add(true, fmt.Sprintf("%s exists and is not changed: the old rows go into %s.", t.Name, t.Into))
		add(t.OfSuperuser, "Its functions run with the rights of its owner, even if that is a superuser.")
	} else { // only the backup knows the owner and the foreign keys
		add(true, "A dropped table returns with its rows, indexes and grants. Its functions, if any, run with its owner's rights.")
		add(false, "It is created in one transaction, also with its partitions, types and sequences.")
		add(false, "Dependent views, publication entries, and other tables' keys and defaults are listed, but not restored.")
		add(!isGone, fmt.Sprintf("If its name is in use, nothing is overwritten: the old rows go into the schema %s.", schema))
		p.Clients = "If it has foreign keys, writes to the tables that they reference wait during their check."
	}
	add(live == nil || live.Publishes, "A publication of all tables, or of the whole schema, sends the restored rows to its subscribers.")
	switch {
	case exists && live.Tables[0].Unlogged:
		p.Warning = "the table is unlogged. Unless it was logged at that time, no backup has its rows, and the restore fails"
	case live != nil && len(live.Tables) > 1:
		p.Warning = fmt.Sprintf("%d tables have that name. If they had it at that time, the restore fails: add the schema or --database",
			len(live.Tables))
	}
}

// Package reindex makes indexes anew whose order of text is no longer the hosts', and puts
// on record by which versions of the libraries the databases are sorted.
package reindex

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/collation"
)

// observation is how text is sorted, as each data node sees it.
type observation struct {
	primary   string
	databases []string                                 // that can be opened
	nodes     map[string]map[string]collation.Database // by node and database
	silent    map[string]error
}

// observe asks all data nodes; "" is about all databases.
func observe(ctx context.Context, n *node.Node, database string) (observation, error) {
	o := observation{nodes: map[string]map[string]collation.Database{}, silent: map[string]error{}}
	if err := n.RequireDataNode("has no key to the data"); err != nil {
		return o, err
	}
	primary, err := n.Primary(ctx)
	if err != nil {
		return o, err
	}
	o.primary = primary.Name
	if o.databases, err = databases(ctx, n, primary, database); err != nil {
		return o, err
	}
	type answer struct {
		node  string
		found map[string]collation.Database
		err   error
	}
	answers, asked := make(chan answer), 0
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData {
			continue
		}
		asked++
		go func() {
			found, err := lookAll(ctx, n, m, o.databases)
			answers <- answer{m.Name, found, err}
		}()
	}
	for range asked {
		if a := <-answers; a.err != nil {
			o.silent[a.node] = a.err
		} else {
			o.nodes[a.node] = a.found
		}
	}
	if err := o.silent[o.primary]; err != nil {
		return o, err
	}
	return o, nil
}

// databases lists those that can be opened, or refuses the one that cannot.
func databases(ctx context.Context, n *node.Node, primary cluster.Member, only string) ([]string, error) {
	conn, err := n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return nil, fmt.Errorf("ask %s for its databases: %w", primary.Name, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	rows, err := conn.Query(ctx, "SELECT datname FROM pg_database WHERE datallowconn AND ($1 = '' OR datname = $1) ORDER BY 1", only)
	var names []string
	if err == nil {
		names, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if err != nil {
		return nil, fmt.Errorf("ask %s for its databases: %w", primary.Name, err)
	}
	if len(names) == 0 {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "there is no database %q that takes connections: see pgha db list", only)
	}
	return names, nil
}

// lookAll looks into databases as a node sees them.
func lookAll(ctx context.Context, n *node.Node, m cluster.Member, names []string) (map[string]collation.Database, error) {
	out := map[string]collation.Database{}
	for _, name := range names {
		conn, err := n.ConnectPostgres(ctx, m, name)
		if err != nil {
			return nil, fmt.Errorf("ask %s how it sorts text: %w", m.Name, err)
		}
		err = collation.Prepare(ctx, conn)
		if err == nil {
			out[name], err = collation.Look(ctx, conn)
		}
		_ = conn.Close(context.WithoutCancel(ctx))
		if err != nil {
			return nil, fmt.Errorf("ask %s how it sorts text: %w", m.Name, err)
		}
	}
	return out, nil
}

// versions are those of a node for an order in a database. One that is not listed is the one
// on record.
func (o observation) versions(database string, order collation.Order) map[string]string {
	out := map[string]string{}
	for name, found := range o.nodes {
		out[name] = order.Recorded
		for _, same := range found[database].Orders {
			if same.Name == order.Name {
				out[name] = same.Version
			}
		}
	}
	return out
}

// list has all orders in which there is something and of which a node has another version,
// as the primary sees them if it does.
func (o observation) list() []api.Collation {
	out := []api.Collation{}
	for _, database := range o.databases {
		seen := map[string]bool{}
		for _, name := range append([]string{o.primary}, slices.Sorted(maps.Keys(o.nodes))...) {
			for _, order := range o.nodes[name][database].Used() {
				if !seen[order.Name] {
					seen[order.Name] = true
					out = append(out, api.Collation{Database: database, Order: order, Nodes: o.versions(database, order)})
				}
			}
		}
	}
	return out
}

// unlike says why indexes that are right on the primary could be wrong on another data node,
// or nil: whoever takes over has to sort as the one before.
func (o observation) unlike() error {
	for _, name := range slices.Sorted(maps.Keys(o.silent)) {
		return cluster.Errorf(cluster.CodeConflict, "%s does not answer, and it is not known how it sorts text (%s): bring it back first, or take it out of the cluster with pgha member remove %s",
			name, o.silent[name], name)
	}
	for _, c := range o.list() {
		versions := map[string]bool{}
		for _, v := range c.Nodes {
			versions[v] = true
		}
		if len(versions) > 1 {
			return cluster.Errorf(cluster.CodeConflict, "the data nodes do not sort alike (%s %s): bring them to the same release of the system first, and repeat then", c.Library, onNodes(c.Nodes))
		}
	}
	return nil
}

// onNodes tells the version of each node.
func onNodes(versions map[string]string) string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		out = append(out, versions[name]+" on "+name)
	}
	return strings.Join(out, ", ")
}

// List says how text is sorted, and what to do about it.
func List(ctx context.Context, n *node.Node) (out api.Collations, err error) {
	o, err := observe(ctx, n, "")
	if err != nil {
		return out, err
	}
	out.Collations, out.ToDo = o.list(), o.toDo()
	for name, err := range o.silent {
		if out.Silent == nil {
			out.Silent = map[string]string{}
		}
		out.Silent[name] = err.Error()
	}
	return out, nil
}

// toDo has the next commands.
func (o observation) toDo() (out []string) {
	list := o.list()
	if len(list) == 0 {
		return nil
	}
	if err := o.unlike(); err != nil {
		return []string{err.Error()}
	}
	refresh := false
	for i, c := range list {
		if !c.Doubtful() {
			refresh = true
		} else if i == 0 || list[i-1].Database != c.Database || !list[i-1].Doubtful() {
			out = append(out, remedy(c.Database))
		}
	}
	if refresh {
		out = append(out, "pgha collation refresh")
	}
	return out
}

// Doubtful names the orders of text in which indexes may be wrong, each with the command that
// mends it. A major upgrade of PostgreSQL forgets by which versions columns were sorted.
func Doubtful(ctx context.Context, n *node.Node) (out []string, err error) {
	o, err := observe(ctx, n, "")
	if err == nil {
		err = o.unlike()
	}
	if err != nil {
		return nil, err
	}
	for _, c := range o.list() {
		if c.Doubtful() {
			out = append(out, fmt.Sprintf("%s: %s: %s", c.Database, why(c.Order), remedy(c.Database)))
		}
	}
	return out, nil
}

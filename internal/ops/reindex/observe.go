// Package reindex rebuilds indexes after a collation version change and records the new versions in the databases.
package reindex

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/collation"
)

// observation is each data node's view of the collations.
type observation struct {
	primary     string
	databases   []string                                 // that allow connections
	nodes       map[string]map[string]collation.Database // by node and database
	unreachable map[string]error
}

// observe queries all data nodes about a database, or about all databases for "".
func observe(ctx context.Context, n *node.Node, database string) (observation, error) {
	o := observation{nodes: map[string]map[string]collation.Database{}, unreachable: map[string]error{}}
	if err := n.RequireDataNode("has no access to the databases"); err != nil {
		return o, err
	}
	primary, err := n.Primary(ctx)
	if err != nil {
		return o, err
	}
	o.primary = primary.Name
	o.databases, err = listDatabases(ctx, n, primary, database)
	if err != nil {
		return o, err
	}
	type answer struct {
		node  string
		found map[string]collation.Database
		err   error
	}
	results, pending := make(chan answer), 0
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData {
			continue
		}
		pending++
		go func() {
			found, err := inspectDatabases(ctx, n, m, o.databases)
			results <- answer{m.Name, found, err}
		}()
	}
	for range pending {
		if a := <-results; a.err != nil {
			o.unreachable[a.node] = a.err
		} else {
			o.nodes[a.node] = a.found
		}
	}
	return o, o.unreachable[o.primary]
}

// listDatabases returns the databases that allow connections, filtered by only if set. It refuses if none matches.
func listDatabases(ctx context.Context, n *node.Node, primary cluster.Member, only string) ([]string, error) {
	conn, err := n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return nil, fmt.Errorf("ask %s for its databases: %w", primary.Name, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	names, err := pgsession.Databases(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("ask %s for its databases: %w", primary.Name, err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return only != "" && name != only })
	if len(names) == 0 {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "there is no database %q that accepts connections: see pgha db list", only)
	}
	return names, nil
}

func inspectDatabases(ctx context.Context, n *node.Node, m cluster.Member, names []string) (map[string]collation.Database, error) {
	out := map[string]collation.Database{}
	connect := func(ctx context.Context, database string) (*pgx.Conn, error) {
		return n.ConnectPostgres(ctx, m, database)
	}
	for _, name := range names {
		err := pgsession.InDatabase(ctx, connect, name, func(conn *pgx.Conn) (err error) {
			if err = collation.Prepare(ctx, conn); err == nil {
				out[name], err = collation.Inspect(ctx, conn)
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("read the collation versions of %s: %w", m.Name, err)
		}
	}
	return out, nil
}

// versions returns a collation's version by node. A node that does not list the collation has the recorded version.
func (o observation) versions(database string, coll collation.Order) map[string]string {
	out := map[string]string{}
	for name, found := range o.nodes {
		out[name] = coll.Recorded
		for _, other := range found[database].Mismatches {
			if other.Name == coll.Name {
				out[name] = other.Version
			}
		}
	}
	return out
}

// list returns the collations in use whose version on any node differs from the recorded version. It prefers the primary's view.
func (o observation) list() []api.Collation {
	out := []api.Collation{}
	for _, database := range o.databases {
		seen := map[string]bool{}
		for _, name := range append([]string{o.primary}, slices.Sorted(maps.Keys(o.nodes))...) {
			for _, coll := range o.nodes[name][database].UsedMismatches() {
				if !seen[coll.Name] {
					seen[coll.Name] = true
					out = append(out, api.Collation{Database: database, Order: coll, Nodes: o.versions(database, coll)})
				}
			}
		}
	}
	return out
}

// observeAgreeing is like observe, but fails unless the data nodes agree on the collations.
func observeAgreeing(ctx context.Context, n *node.Node, database string) (observation, error) {
	o, err := observe(ctx, n, database)
	if err != nil {
		return o, err
	}
	return o, o.checkNodesAgree()
}

// checkNodesAgree returns an error if indexes that are valid on the primary could be invalid on another data node. A promoted
// replica must sort like its predecessor.
func (o observation) checkNodesAgree() error {
	for _, name := range slices.Sorted(maps.Keys(o.unreachable)) {
		return cluster.Errorf(cluster.CodeConflict, "%s does not answer, so its collation versions are unknown (%s): "+
			"bring it back first, or remove it with pgha member remove %s",
			name, o.unreachable[name], name)
	}
	for _, c := range o.list() {
		versions := map[string]bool{}
		for _, v := range c.Nodes {
			versions[v] = true
		}
		if len(versions) > 1 {
			return cluster.Errorf(cluster.CodeConflict, "the data nodes have different collation versions (%s %s): "+
				"upgrade them to the same OS release, then try again",
				c.Library, formatVersions(c.Nodes))
		}
	}
	return nil
}

func formatVersions(versions map[string]string) string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		out = append(out, versions[name]+" on "+name)
	}
	return strings.Join(out, ", ")
}

// List returns the collation version mismatches and their remedies.
func List(ctx context.Context, n *node.Node) (out api.Collations, err error) {
	o, err := observe(ctx, n, "")
	if err != nil {
		return out, err
	}
	out.Collations, out.ToDo = o.list(), o.nextSteps()
	for name, err := range o.unreachable {
		if out.Silent == nil {
			out.Silent = map[string]string{}
		}
		out.Silent[name] = err.Error()
	}
	return out, nil
}

// nextSteps returns the commands for the operator to run.
func (o observation) nextSteps() (out []string) {
	list := o.list()
	if len(list) == 0 {
		return nil
	}
	if err := o.checkNodesAgree(); err != nil {
		return []string{err.Error()}
	}
	refresh := false
	for i, c := range list {
		if !c.Doubtful() {
			refresh = true
		} else if i == 0 || list[i-1].Database != c.Database || !list[i-1].Doubtful() {
			out = append(out, reindexCommand(c.Database))
		}
	}
	if refresh {
		out = append(out, "pgha collation refresh")
	}
	return out
}

// SuspectCollations describes the collations whose indexes may be corrupt, each with its repair command. A major PostgreSQL
// upgrade discards the recorded collation versions.
func SuspectCollations(ctx context.Context, n *node.Node) (out []string, err error) {
	o, err := observeAgreeing(ctx, n, "")
	if err != nil {
		return nil, err
	}
	for _, c := range o.list() {
		if c.Doubtful() {
			out = append(out, fmt.Sprintf("%s: %s: %s", c.Database, describeMismatch(c.Order), reindexCommand(c.Database)))
		}
	}
	return out, nil
}

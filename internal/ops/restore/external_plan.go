package restore

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/node"
)

// inventoryTimeout keeps a damaged primary from delaying the plan of its restore.
const inventoryTimeout = 10 * time.Second

// externalInventory names the objects whose state a restore does not bring back.
type externalInventory struct {
	unlogged, slots, subscriptions []string
	complete                       bool // all databases were read
}

func readInventory(ctx context.Context, connect databaseConnector) (inv externalInventory) {
	var databases []string
	err := withDatabase(ctx, connect, "postgres", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, "SELECT ARRAY("+openDatabasesSQL+"), ARRAY("+subscriptionNamesSQL+subscriptionStarted+`),
ARRAY(SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary)`,
		).Scan(&databases, &inv.subscriptions, &inv.slots)
	})
	inv.complete = err == nil
	for _, database := range databases {
		tables, err := namesIn(ctx, connect, database,
			"SELECT format('%I.%s', current_database(), oid::regclass) FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'")
		inv.unlogged, inv.complete = append(inv.unlogged, tables...), inv.complete && err == nil
	}
	return inv
}

// primaryInventory is incomplete if there is no leader or its PostgreSQL does not answer.
func primaryInventory(ctx context.Context, n *node.Node, leader string) (inv externalInventory) {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	if m, err := n.Member(leader); err == nil {
		inv = readInventory(ctx, func(ctx context.Context, database string) (*pgx.Conn, error) {
			return n.ConnectPostgres(ctx, m, database)
		})
	}
	if !inv.complete {
		inv.slots = append(inv.slots, declaredLogicalSlots(n.World().View.Config)...)
	}
	return inv
}

// sentence always states the rule, because the restored data can have objects that the present data lacks.
func (inv externalInventory) sentence(rule string, names []string) string {
	switch {
	case len(names) > 0 && inv.complete:
		return rule + ": " + listNames(names) + "."
	case len(names) > 0:
		return rule + ", including " + listNames(names) + "."
	case inv.complete:
		return rule + " (the cluster has none now)."
	}
	return rule + "."
}

const (
	unloggedRule      = "No backup has the rows of unlogged tables, so these tables will be empty"
	slotsRule         = "Logical slots are lost, and their consumers must copy the tables again"
	subscriptionsRule = "Subscriptions lose their position, are disabled and must be copied again"
	usersRule         = "Database users, their passwords and their privileges are those of the restored time."
)

// inPlaceLosses returns the plan lines for the state that an in-place restore or an undo does not bring back.
func (r *Manager) inPlaceLosses(ctx context.Context, pre preflight) []string {
	if pre.step != stepBegin {
		return nil
	}
	return primaryInventory(ctx, r.n, pre.leader).inPlace(pre.next, unloggedExportDir(r.asidePath(pre.next)))
}

func (inv externalInventory) inPlace(op operation, exportDir string) []string {
	lines := []string{inv.sentence(unloggedRule, inv.unlogged), inv.sentence(slotsRule, inv.slots)}
	if op.Undo && !op.FromRepo {
		lines = []string{
			inv.sentence("All unlogged tables will be empty", inv.unlogged) + fmt.Sprintf(
				" If the former data was shut down cleanly, its unlogged rows are first saved in %s on %s for you to load.", exportDir, op.Node),
			inv.sentence("Logical slots created since the restore are lost", inv.slots),
		}
	}
	if op.rewinds() {
		lines = append(lines, inv.sentence(subscriptionsRule, inv.subscriptions), usersRule)
	}
	return lines
}

// besideLosses returns the plan lines for the state that a side instance lacks.
func besideLosses(ctx context.Context, n *node.Node, leader string) []string {
	return primaryInventory(ctx, n, leader).beside()
}

func (inv externalInventory) beside() []string {
	return []string{
		inv.sentence(unloggedRule+" in the copy", inv.unlogged),
		inv.sentence("Logical slots are not copied", inv.slots) + " " + inv.sentence("Subscriptions do not run", inv.subscriptions),
		"The copy's users and passwords are those of the restored time.",
	}
}

// Losses returns the plan lines for the state that is not restored. Call [FreshHost.UseSavedState] first.
func (h FreshHost) Losses() []string {
	if h.Clone {
		return []string{unloggedRule + ".", "The copy has no logical slots, and its user mappings lose their credentials.", usersRule}
	}
	return []string{unloggedRule + ".", externalInventory{}.sentence(slotsRule, h.external.slots), subscriptionsRule + ".", usersRule}
}

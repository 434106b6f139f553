package external

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// inventoryTimeout keeps a damaged primary from delaying the plan of its restore.
const inventoryTimeout = 10 * time.Second

// Inventory names the objects whose state a restore does not bring back.
type Inventory struct {
	Unlogged, Slots, Subscriptions []string
	PhysicalSlots                  []string // of outside tools
	Complete                       bool     // all databases were read
}

// ReadInventory reads the databases that it can reach.
func ReadInventory(ctx context.Context, connect pgsession.Connector) (inv Inventory) {
	var databases []string
	err := withDatabase(ctx, connect, "postgres", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, "SELECT ARRAY("+OpenDatabasesSQL+"), ARRAY("+subscriptionNamesSQL+subscriptionStarted+`),
ARRAY(SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary),
ARRAY(SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary)`,
		).Scan(&databases, &inv.Subscriptions, &inv.Slots, &inv.PhysicalSlots)
	})
	inv.Complete = err == nil
	for _, database := range databases {
		tables, err := NamesIn(ctx, connect, database,
			"SELECT format('%I.%s', current_database(), oid::regclass) FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'")
		inv.Unlogged = append(inv.Unlogged, tables...)
		inv.Complete = inv.Complete && err == nil
	}
	return inv
}

// PrimaryInventory is incomplete if there is no leader or its PostgreSQL does not answer.
func PrimaryInventory(ctx context.Context, n *node.Node, leader string) (inv Inventory) {
	ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
	defer cancel()
	if m, err := n.Member(leader); err == nil {
		inv = ReadInventory(ctx, func(ctx context.Context, database string) (*pgx.Conn, error) {
			return n.ConnectPostgres(ctx, m, database)
		})
	}
	if !inv.Complete {
		inv.Slots = append(inv.Slots, DeclaredSlots(n.World().View.Config)...)
	}
	for _, m := range n.World().Members {
		inv.PhysicalSlots = slices.DeleteFunc(inv.PhysicalSlots, func(slot string) bool { return slot == patroni.SlotName(m.Name) })
	}
	inv.PhysicalSlots = append(inv.PhysicalSlots, n.World().Settings.Slots...)
	return inv
}

// sentence states a rule with the objects that it affects.
func (inv Inventory) sentence(rule string, names []string) string {
	switch {
	case len(names) > 0 && inv.Complete:
		return rule + ": " + listNames(names) + "."
	case len(names) > 0:
		return rule + ", including " + listNames(names) + "."
	case inv.Complete:
		return rule + " (the cluster has none now)."
	}
	return rule + "."
}

const (
	unloggedRule      = "No backup has the rows of unlogged tables, so these tables will be empty"
	slotsRule         = "Logical slots are lost, and their consumers must copy the tables again"
	subscriptionsRule = "Subscriptions lose their position, are disabled and must be copied again"
	usersRule         = "Users and privileges are those of the restored time: dropped users and old passwords work again."
)

// Losses are the plan lines for the state that a restore does not bring back.
type Losses struct {
	Lines []string
	// Absent has the rules for objects of which the cluster is known to have none. The restored data can still have some.
	Absent []string
}

// add adds the line about the objects with these names.
func (l *Losses) add(inv Inventory, names []string, line string) {
	if inv.Complete && len(names) == 0 {
		l.Absent = append(l.Absent, line)
	} else {
		l.Lines = append(l.Lines, line)
	}
}

func (l *Losses) addRule(inv Inventory, rule string, names []string) {
	l.add(inv, names, inv.sentence(rule, names))
}

// InPlaceLosses returns the losses of a restore from the repository.
func (inv Inventory) InPlaceLosses(rewinds bool) (l Losses) {
	l.addRule(inv, unloggedRule, inv.Unlogged)
	l.addRule(inv, slotsRule, inv.Slots)
	if rewinds {
		l.addRule(inv, subscriptionsRule, inv.Subscriptions)
		l.Lines = append(l.Lines, usersRule)
	}
	return l
}

// UndoLosses is InPlaceLosses for an undo that uses the former data on a node.
func (inv Inventory) UndoLosses(nodeName, exportDir string) (l Losses) {
	l.add(inv, inv.Unlogged, inv.sentence("All unlogged tables will be empty", inv.Unlogged)+fmt.Sprintf(
		" If the former data was shut down cleanly, its unlogged rows are first saved in %s on %s for you to load.", exportDir, nodeName))
	l.addRule(inv, "Logical slots created since the restore are lost", inv.Slots)
	l.addRule(inv, subscriptionsRule, inv.Subscriptions)
	l.Lines = append(l.Lines, usersRule)
	return l
}

// BesideLosses returns the state that a side instance lacks.
func (inv Inventory) BesideLosses() (l Losses) {
	l.addRule(inv, unloggedRule+" in the temporary instance", inv.Unlogged)
	l.addRule(inv, "Logical slots are not copied", inv.Slots)
	l.addRule(inv, "Subscriptions do not run", inv.Subscriptions)
	l.Lines = append(l.Lines, "The temporary instance's users and passwords are those of the restored time.")
	return l
}

// FreshHostLosses returns the plan lines for the state that a restore on a fresh host does not bring back.
func FreshHostLosses(staging bool, slots []string) []string {
	if staging {
		return []string{
			unloggedRule + ".", "The staging cluster has no logical slots, and its user mappings lose their credentials.", usersRule,
		}
	}
	return []string{unloggedRule + ".", Inventory{}.sentence(slotsRule, slots), subscriptionsRule + ".", usersRule}
}

package major

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/postgres"
)

const (
	// firstWithSlots is the first source version whose logical slots and subscriptions pg_upgrade preserves. For older versions
	// it silently omits them.
	firstWithSlots = 17
	// maxSlotLag is a consumer's permitted lag in bytes. PostgreSQL sends the rest during shutdown.
	maxSlotLag = 64 << 20
)

// logicalReplication lists the cluster's outgoing and incoming logical replication.
type logicalReplication struct {
	slots         []logicalSlot
	subscriptions []string // enabled only, as DATABASE.NAME
}

type logicalSlot struct {
	Name     string
	CaughtUp bool // the consumer is connected and within maxSlotLag
}

func readLogical(ctx context.Context, conn *pgx.Conn) (l logicalReplication, err error) {
	rows, _ := conn.Query(ctx, `SELECT slot_name::text, coalesce(pg_wal_lsn_diff(pg_current_wal_lsn(), sent_lsn) < $1, false)
		FROM pg_replication_slots LEFT JOIN pg_stat_replication ON pid = active_pid WHERE slot_type = 'logical' AND NOT temporary ORDER BY 1`, maxSlotLag)
	l.slots, err = pgx.CollectRows(rows, pgx.RowToStructByPos[logicalSlot])
	if err != nil {
		return l, fmt.Errorf("list logical slots: %w", err)
	}
	subscriptions, err := postgres.Subscriptions(ctx, conn)
	for _, s := range subscriptions {
		l.subscriptions = append(l.subscriptions, s.Database+"."+s.Name)
	}
	return l, err
}

// checkLogical applies decidePlugins and decideLogical to the primary.
func (u *Upgrader) checkLogical(ctx context.Context, leader string, from int) ([]string, error) {
	primary, err := u.n.Member(leader)
	if err != nil {
		return nil, err
	}
	conn, err := u.n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return nil, fmt.Errorf("query PostgreSQL on %s for logical slots: %w", leader, err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	l, err := readLogical(ctx, conn)
	if err != nil {
		return nil, err
	}
	blocked, err := postgres.ReadBlockedSlots(ctx, conn)
	if err != nil {
		return nil, err
	}
	remarks, err := decidePlugins(blocked, from)
	if err != nil {
		return nil, err
	}
	losses, err := decideLogical(l, from)
	return append(losses, remarks...), err
}

// decideLogical describes the replication that an upgrade breaks, with remedies. It refuses if a slot's consumer would lose
// unread changes.
func decideLogical(l logicalReplication, from int) (losses []string, err error) {
	var unread []string
	for _, s := range l.slots {
		if !s.CaughtUp {
			unread = append(unread, s.Name)
		}
		losses = append(losses, fmt.Sprintf("The logical slot %s is lost, because it cannot be migrated from PostgreSQL %d. "+
			"Its consumer must then recreate it and copy its tables again.", s.Name, from))
	}
	if from >= firstWithSlots {
		if len(unread) == 0 {
			return nil, nil
		}
		// pg_upgrade checks this only after PostgreSQL has stopped.
		return nil, cluster.Errorf(cluster.CodeConflict, "pg_upgrade fails on logical slots with unread changes, "+
			"and these have no consumer that is up to date (%s): start the consumers and let them catch up, or drop a slot, "+
			"after which its consumer needs a new copy: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", strings.Join(unread, ", "), unread[0])
	}
	if len(unread) > 0 {
		return nil, cluster.Errorf(cluster.CodeConflict, "logical slots cannot be migrated from PostgreSQL %d, "+
			"so their unread changes would be lost (%s): start the consumers and let them catch up, or drop a slot: "+
			"pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"",
			from, strings.Join(unread, ", "), unread[0])
	}
	for _, name := range l.subscriptions {
		losses = append(losses, fmt.Sprintf("The subscription %s is disabled, and its publisher retains WAL for it. "+
			"Afterwards recreate it for the same slot, with create_slot=false and copy_data=false.", name))
	}
	return losses, nil
}

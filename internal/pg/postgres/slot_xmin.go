package postgres

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// A replica reports the oldest rows that its queries need (hot_standby_feedback), and its slot retains that xmin while it is
// disconnected. VACUUM then cannot remove rows deleted since, possibly for days, and every modified table bloats.

// XminSlot is the slot of a disconnected replica whose xmin holds back VACUUM.
type XminSlot struct {
	Slot string
	// CatalogXmin and Epoch identify the oldest transaction whose catalog rows the replica's logical slots need; 0 for none.
	CatalogXmin, Epoch uint32
}

const inactiveXminSlotsSQL = `SELECT slot_name, catalogue, (next >> 32) - CASE WHEN catalogue > next & 4294967295 THEN 1 ELSE 0 END
	FROM (SELECT slot_name, CASE WHEN pg_is_in_recovery() THEN 0 ELSE COALESCE(catalog_xmin::text::bigint, 0) END AS catalogue,
			pg_snapshot_xmax(pg_current_snapshot())::text::bigint AS next
		FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary AND NOT active
			AND (xmin IS NOT NULL OR catalog_xmin IS NOT NULL AND pg_is_in_recovery())) s ORDER BY slot_name`

// InactiveXminSlots lists the inactive physical slots that have an xmin.
//
// On a standby it includes those with only a catalog xmin, and none of them needs that value. Patroni keeps the members' slots on
// a former primary, where no replica will ever advance it.
func InactiveXminSlots(ctx context.Context, conn *pgx.Conn) ([]XminSlot, error) {
	rows, _ := conn.Query(ctx, inactiveXminSlotsSQL)
	found, err := pgx.CollectRows(rows, pgx.RowToStructByPos[XminSlot])
	if err != nil {
		return nil, fmt.Errorf("find replication slots that hold back vacuum: %w", err)
	}
	return found, nil
}

var slotNamePattern = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// ClearSlotXmin clears the slot's xmin by sending the feedback of a replica with no queries. The slot keeps its WAL and
// slot.CatalogXmin. cfg must be able to log in for replication. It fails if the replica has reconnected.
func ClearSlotXmin(ctx context.Context, cfg *pgconn.Config, slot XminSlot) (err error) {
	if !slotNamePattern.MatchString(slot.Slot) {
		return fmt.Errorf("%q is not a valid replication slot name", slot.Slot)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("clear the xmin of slot %s: %w", slot.Slot, err)
		}
	}()
	cfg = cfg.Copy()
	cfg.AfterConnect = nil                      // a replication session accepts no SQL
	delete(cfg.RuntimeParams, "event_triggers") // only a superuser may set it, and physical replication fires no trigger
	cfg.RuntimeParams["replication"] = "true"
	cfg.RuntimeParams["application_name"] = "pgha"
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(context.WithoutCancel(ctx))) }()
	system, err := conn.Exec(ctx, "IDENTIFY_SYSTEM").ReadAll()
	if err != nil {
		return err
	}
	if len(system) != 1 || len(system[0].Rows) != 1 || len(system[0].Rows[0]) < 3 {
		return errors.New("the server did not report its WAL position")
	}
	f := conn.Frontend()
	f.Send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s PHYSICAL %s", slot.Slot, system[0].Rows[0][2])})
	if err := f.Flush(); err != nil {
		return err
	}
	if err := awaitMessage[*pgproto3.CopyBothResponse](ctx, conn); err != nil {
		return err
	}
	// "Hot standby feedback message" of the replication protocol: the time, xmin and its epoch (all zero here), then the catalog
	// xmin and its epoch.
	message := append([]byte{'h'}, make([]byte, 8+4+4)...)
	message = binary.BigEndian.AppendUint32(message, slot.CatalogXmin)
	message = binary.BigEndian.AppendUint32(message, slot.Epoch)
	f.Send(&pgproto3.CopyData{Data: message})
	f.Send(&pgproto3.CopyDone{})
	if err := f.Flush(); err != nil {
		return err
	}
	return awaitMessage[*pgproto3.ReadyForQuery](ctx, conn)
}

// awaitMessage reads until it receives a message of type M or a server error.
func awaitMessage[M pgproto3.BackendMessage](ctx context.Context, conn *pgconn.PgConn) error {
	for {
		m, err := conn.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		if e, failed := m.(*pgproto3.ErrorResponse); failed {
			return pgconn.ErrorResponseToPgError(e)
		}
		if _, found := m.(M); found {
			return nil
		}
	}
}

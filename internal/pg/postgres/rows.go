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

// A replica tells the primary which old rows its queries still need
// (hot_standby_feedback), and its replication slot remembers that when it is away. Then
// no VACUUM removes a row that was deleted since, for days if need be, and every table
// that is written to grows.

// RowHolder is the slot of a replica that is away and holds rows back.
type RowHolder struct {
	Slot string
	// Catalogue and Epoch are the transaction from which on it needs the catalogue's
	// rows, for logical slots of its own; 0 for none.
	Catalogue, Epoch uint32
}

const holdersQuery = `SELECT slot_name, catalogue, (next >> 32) - CASE WHEN catalogue > next & 4294967295 THEN 1 ELSE 0 END
	FROM (SELECT slot_name, COALESCE(catalog_xmin::text::bigint, 0) AS catalogue, pg_snapshot_xmax(pg_current_snapshot())::text::bigint AS next
		FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary AND NOT active AND xmin IS NOT NULL) s ORDER BY slot_name`

// RowHolders lists them, on a primary.
func RowHolders(ctx context.Context, conn *pgx.Conn) ([]RowHolder, error) {
	rows, err := conn.Query(ctx, holdersQuery)
	if err == nil {
		var found []RowHolder
		if found, err = pgx.CollectRows(rows, pgx.RowToStructByPos[RowHolder]); err == nil {
			return found, nil
		}
	}
	return nil, fmt.Errorf("look for slots that hold rows back: %w", err)
}

var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// ReleaseRows has the primary forget which rows the replica of a slot needs, as the
// replica would by itself with no query left. What the slot keeps of WAL, and of the
// catalogue for logical slots, stays. cfg logs in for replication. It fails when the
// replica is back.
func ReleaseRows(ctx context.Context, cfg *pgconn.Config, h RowHolder) (err error) {
	if !slotName.MatchString(h.Slot) {
		return fmt.Errorf("%q is no replication slot", h.Slot)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("release the rows that slot %s holds: %w", h.Slot, err)
		}
	}()
	cfg = cfg.Copy()
	cfg.AfterConnect = nil // such a session takes no SQL
	cfg.RuntimeParams["replication"] = "true"
	cfg.RuntimeParams["application_name"] = "pgha"
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close(context.WithoutCancel(ctx))) }()
	from, err := conn.Exec(ctx, "IDENTIFY_SYSTEM").ReadAll()
	if err != nil {
		return err
	}
	if len(from) != 1 || len(from[0].Rows) != 1 || len(from[0].Rows[0]) < 3 {
		return errors.New("the server does not say where it is")
	}
	f := conn.Frontend()
	f.Send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s PHYSICAL %s", h.Slot, from[0].Rows[0][2])})
	if err := f.Flush(); err != nil {
		return err
	}
	if err := await[*pgproto3.CopyBothResponse](ctx, conn); err != nil {
		return err
	}
	// "Hot standby feedback message" of the replication protocol: the time, then xmin and
	// its epoch, none here, then those of the catalogue.
	message := append([]byte{'h'}, make([]byte, 8+4+4)...)
	message = binary.BigEndian.AppendUint32(message, h.Catalogue)
	message = binary.BigEndian.AppendUint32(message, h.Epoch)
	f.Send(&pgproto3.CopyData{Data: message})
	f.Send(&pgproto3.CopyDone{})
	if err := f.Flush(); err != nil {
		return err
	}
	return await[*pgproto3.ReadyForQuery](ctx, conn)
}

// await reads on until a message of that kind, or an error of the server.
func await[M pgproto3.BackendMessage](ctx context.Context, conn *pgconn.PgConn) error {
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

package postgres

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"pgha/internal/base/wal"
)

// An empty synchronous_standby_names releases commits only once the checkpointer has loaded it, which can take a whole checkpoint.
// WAL senders load settings at once. So Patroni's launcher names a stand-in meanwhile: a local replication client that confirms WAL
// without storing it. PostgreSQL ignores the stand-in unless the setting names it. docs/design/fencing.md has the proof.

const (
	// standInName is an application_name that no member can have.
	standInName = "pgha stand-in"
	// StandInSetting is the value of synchronous_standby_names that has the meaning of an empty one.
	StandInSetting = `"` + standInName + `"`

	standInLoginTimeout = 10 * time.Second
	// confirmInterval repeats the last confirmation, which releases nothing if the WAL sender was still catching up.
	confirmInterval = 100 * time.Millisecond
)

// StandIn confirms the primary's WAL, as the replication role user, until ctx ends or the connection fails.
func (w *Watcher) StandIn(ctx context.Context, user string) error {
	loginCtx, cancel := context.WithTimeout(ctx, standInLoginTimeout)
	defer cancel()
	target := endpoint{dir: w.cfg.SocketDir, port: w.cfg.Port, user: user, isStandIn: true}
	conn, err := dial(loginCtx, target, func(net.Conn) error { return nil })
	if err != nil {
		return err
	}
	defer forceClose(conn)
	position, err := streamFromEnd(loginCtx, conn.PgConn())
	if err != nil {
		return fmt.Errorf("start replication: %w", err)
	}
	for ctx.Err() == nil {
		received, err := receiveWAL(ctx, conn.PgConn())
		if err != nil {
			return fmt.Errorf("receive WAL: %w", err)
		}
		// Never confirm ahead: PostgreSQL remembers the highest position, and later commits would not wait for a real standby.
		position = max(position, received)
		if err := confirmWAL(conn.PgConn(), position); err != nil {
			return fmt.Errorf("confirm WAL: %w", err)
		}
	}
	return ctx.Err()
}

// streamFromEnd requests the WAL after the server's flush position, which it returns.
func streamFromEnd(ctx context.Context, conn *pgconn.PgConn) (uint64, error) {
	const positionColumn = 2
	results, err := conn.Exec(ctx, "IDENTIFY_SYSTEM").ReadAll()
	if err != nil {
		return 0, err
	}
	if len(results) != 1 || len(results[0].Rows) != 1 || len(results[0].Rows[0]) <= positionColumn {
		return 0, errors.New("IDENTIFY_SYSTEM has returned no position")
	}
	position := string(results[0].Rows[0][positionColumn])
	end, err := wal.ParseLSN(position)
	if err != nil {
		return 0, err
	}
	conn.Frontend().Send(&pgproto3.Query{String: "START_REPLICATION PHYSICAL " + position})
	return end, conn.Frontend().Flush()
}

// receiveWAL returns the end of the WAL in the next message, or 0 if that has none or does not arrive within confirmInterval.
func receiveWAL(ctx context.Context, conn *pgconn.PgConn) (uint64, error) {
	const headerLength = 25 // of XLogData: its type, its start, the server's position and a time
	ctx, cancel := context.WithTimeout(ctx, confirmInterval)
	defer cancel()
	message, err := conn.ReceiveMessage(ctx)
	if pgconn.Timeout(err) {
		return 0, nil
	}
	switch m := message.(type) {
	case *pgproto3.ErrorResponse:
		return 0, pgconn.ErrorResponseToPgError(m)
	case *pgproto3.CopyData:
		if len(m.Data) >= headerLength && m.Data[0] == 'w' {
			return binary.BigEndian.Uint64(m.Data[1:]) + uint64(len(m.Data)-headerLength), nil
		}
	}
	return 0, err
}

// confirmWAL sends a standby status update that satisfies every level of synchronous_commit.
func confirmWAL(conn *pgconn.PgConn, position uint64) error {
	update, err := binary.Append(nil, binary.BigEndian, struct {
		Type                            byte
		Written, Flushed, Applied, Time uint64
		WantsReply                      bool
	}{Type: 'r', Written: position, Flushed: position, Applied: position})
	if err != nil {
		return err
	}
	conn.Frontend().Send(&pgproto3.CopyData{Data: update})
	return conn.Frontend().Flush()
}

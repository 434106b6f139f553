package databases

import (
	"context"
	"fmt"
	"time"

	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/base/wal"
)

// writeRecordSQL commits an empty transaction, which waits for no replica, unless the primary has written a record at $1.
const writeRecordSQL = `SELECT txid_current() WHERE pg_current_wal_insert_lsn() = $1::pg_lsn`

// awaitedRecordJob makes an idle primary write the WAL record that a rewound node needs to finish its start. Otherwise the node would be
// no replica until a client writes.
func (m *Manager) awaitedRecordJob() schedule.Job {
	return schedule.Job{
		Name: "ask an idle primary for the end of a rewind", Every: 2 * time.Second, Run: m.requestAwaitedRecord,
		While: func() bool { return m.isStarting() && m.otherPrimaryTimeline() != 0 },
	}
}

func (m *Manager) requestAwaitedRecord(ctx context.Context) error {
	position, err := pgdata.FindAwaitedRecord(m.n.Config.Postgres.DataDir)
	if err != nil || position == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	primary, err := m.n.Primary(ctx)
	if err != nil {
		return err
	}
	conn, err := m.n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if _, err := conn.Exec(ctx, writeRecordSQL, wal.FormatLSN(position)); err != nil {
		return fmt.Errorf("write a WAL record on %s: %w", primary.Name, err)
	}
	return nil
}

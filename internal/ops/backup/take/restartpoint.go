package take

import (
	"context"
	"errors"
	"sync"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/pg/pgbackrest"
)

const restartpointInterval = 5 * time.Second

// withRestartpoints runs a backup of a replica, and calls request at intervals until the first file has been copied.
//
// pgBackRest requests one restartpoint when replay reaches the start of the backup's checkpoint, and then waits for a restartpoint
// at that checkpoint. If a lagging replica had not replayed the checkpoint's end yet, the wait lasts minutes or times out.
func withRestartpoints(
	ctx context.Context, request func(context.Context) error, progress pgbackrest.Progress, backUp func(pgbackrest.Progress) error,
) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() {
		for poll.Sleep(ctx, restartpointInterval) {
			_ = request(ctx) // pgBackRest reports a replica that does not answer
		}
	})
	return backUp(func(done float64) {
		stop()
		if progress != nil {
			progress(done)
		}
	})
}

// tooEarlySQL is true while pgBackRest waits for something else, such as a spread checkpoint. A restartpoint would only load the disk.
const tooEarlySQL = `SELECT coalesce(bool_and(state <> 'disabled' AND query NOT LIKE '%pg_control_checkpoint%'), false)
	FROM pg_stat_activity WHERE application_name = 'pgBackRest [backup]'`

// requestRestartpoint requests a restartpoint on this node. A replica skips it unless it has replayed a new checkpoint.
func (t *Taker) requestRestartpoint(ctx context.Context) error {
	self, err := t.n.Member(t.n.Config.Name)
	if err != nil || t.n.World().View.Leader == self.Name { // promoted during the backup
		return err
	}
	c, err := t.n.ConnectPostgres(ctx, self, "postgres")
	if err != nil {
		return err
	}
	var isTooEarly bool
	err = c.QueryRow(ctx, tooEarlySQL).Scan(&isTooEarly)
	if err == nil && !isTooEarly {
		_, err = c.Exec(ctx, "CHECKPOINT")
	}
	return errors.Join(err, c.Close(context.WithoutCancel(ctx)))
}

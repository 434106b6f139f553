package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/pg/activity"
)

const maxLockWait = 30 * time.Second

// Blocker is the cause of the longest lock wait. It has no query text, because the witness and the web page can read the facts.
type Blocker struct {
	Session string        `json:"session"`
	Waiters int           `json:"waiters"`
	Wait    time.Duration `json:"wait"`
}

var blockerCheck = Check{
	ID: "lock-waits", Group: "PostgreSQL", Subject: "long waits for locks", needs: []string{srcPostgres}, dataOnly: true,
	Impact: "The waiting sessions make no progress and occupy connection slots until the blocker releases its locks.",
	Remedy: "Find the blocker's query with pgha top, on a data node. To end the session: pgha top --terminate PID.",
	node: func(_ *Observation, f *Facts) verdict {
		b := f.Postgres.Blocker
		if b.Wait < maxLockWait {
			return verdict{}
		}
		return warn(fmt.Sprintf("%s blocks other sessions: %d waiting, for up to %s", b.Session, b.Waiters, formatDuration(b.Wait)),
			"pgha top --node "+f.Node)
	},
}

func queryBlocker(ctx context.Context, c *pgx.Conn, p *Postgres) error {
	all, err := activity.Sessions(ctx, c)
	for _, s := range all {
		if wait := time.Duration(s.BlocksSeconds * float64(time.Second)); wait > p.Blocker.Wait {
			p.Blocker = Blocker{s.String(), s.Blocks, wait}
		}
	}
	return err
}

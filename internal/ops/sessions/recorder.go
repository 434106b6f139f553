package sessions

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/base/schedule"
	"pgha/internal/host/logs"
	"pgha/internal/node"
	"pgha/internal/pg/activity"
	"pgha/internal/pg/postgres"
)

const (
	sampleSeconds  = 5
	sampleInterval = sampleSeconds * time.Second
	// An incident may write burstBytes at the full rate. Lasting load gets bytesPerInterval, so that the whole retention fits.
	burstBytes       = maxStoreBytes / 8
	bytesPerInterval = maxStoreBytes / 4 * 3 / int(retention/sampleInterval)
	// minFreeBytes leaves the last space of a disk to etcd and PostgreSQL.
	minFreeBytes = 128 << 20
)

// budget lengthens the interval between samples if they are too large for the store.
type budget struct {
	spent   int // bytes beyond the steady rate
	seconds int // since the last sample
}

// advance counts one interval. It returns the seconds that a sample now stands for, or 0 if none is due.
func (b *budget) advance() int {
	b.spent = max(b.spent-bytesPerInterval, 0)
	b.seconds += sampleSeconds
	if b.spent > burstBytes {
		return 0
	}
	seconds := b.seconds
	b.seconds = 0
	return seconds
}

// recorder samples the local server's active sessions.
type recorder struct {
	n       *node.Node
	watcher *postgres.Watcher
	store   *store
	budget  budget
}

func (r *recorder) jobs() []schedule.Job {
	expire := func(context.Context) error { return r.store.expire(r.n.Now()) }
	return []schedule.Job{
		{Name: "record active sessions", While: func() bool { return r.role() != "" }, Every: sampleInterval, Run: r.record},
		// A clock that is far ahead would delete everything.
		{Name: "expire recorded sessions", While: r.n.IsTimeAgreed, Every: fileSpan, Run: expire},
	}
}

// role is "" while the server does not answer.
func (r *recorder) role() string {
	return map[postgres.Kind]string{postgres.Primary: api.Primary, postgres.Recovery: api.Replica}[r.watcher.Latest().Kind]
}

func (r *recorder) record(ctx context.Context) error {
	seconds := r.budget.advance()
	if seconds == 0 {
		return nil
	}
	top, err := r.readSessions(ctx)
	if err != nil { // other checks report the server, and a backoff would miss its return
		r.n.Log.Debug("no sample of the sessions", "err", err)
		return nil
	}
	if len(top.Sessions) == 0 {
		return nil
	}
	if free, _, err := host.DiskFree(r.n.Paths.Lib); err == nil && free < minFreeBytes {
		return nil
	}
	size, err := r.store.add(sample{Top: top, Seconds: seconds})
	if err != nil {
		return fmt.Errorf("store a sample of the sessions: %w", err)
	}
	r.budget.spent += size
	return nil
}

func (r *recorder) readSessions(ctx context.Context) (api.Top, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	top := api.Top{Node: r.n.Config.Name, Role: r.role(), At: r.n.Now()}
	err := r.n.ReadLocalPostgres(ctx, func(conn *pgx.Conn) error {
		s, err := activity.TakeSample(ctx, conn, logs.StripLiterals)
		if err != nil || len(s.Sessions) == 0 {
			return err
		}
		top.Connections, top.Active, top.Waiting = s.Connections, s.Active, s.Waiting
		top.Sessions, top.Omitted = s.Sessions, s.Omitted
		return conn.QueryRow(ctx, "SELECT current_setting('max_connections')::int").Scan(&top.MaxConnections)
	})
	return top, err
}

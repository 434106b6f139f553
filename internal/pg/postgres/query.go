package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"pgha/internal/base/pgsession"
)

const (
	sqlCannotConnectNow = "57P03"

	// appName is the application_name of pgha's own sessions.
	appName = "pgha"

	roleSQL = `SELECT pg_is_in_recovery(), pg_conf_load_time(), current_setting('synchronous_standby_names')`

	// Without a WAL receiver, the timeline comes from the control file. Each position is read once, so the replayed LSN never
	// appears ahead of the received LSN.
	recoverySQL = `
SELECT coalesce(pg_wal_lsn_diff(greatest(w.received, w.replayed), '0/0'), 0)::int8,
       coalesce(pg_wal_lsn_diff(w.replayed, '0/0'), 0)::int8,
       coalesce(r.status = 'streaming', false),
       coalesce(r.received_tli, (SELECT greatest(c.timeline_id, m.min_recovery_end_timeline)
                                   FROM pg_control_checkpoint() c, pg_control_recovery() m))
  FROM (SELECT pg_last_wal_receive_lsn() AS received, pg_last_wal_replay_lsn() AS replayed) w
  LEFT JOIN pg_stat_wal_receiver r ON true`

	// The WAL file name shows the new timeline right after a promotion; the control file lags until the next checkpoint. The
	// letter case of wait events varies between versions.
	primarySQL = `
SELECT pg_wal_lsn_diff(w.lsn, '0/0')::int8,
       ('x' || substr(pg_walfile_name(w.lsn), 1, 8))::bit(32)::int4,
       s.pid IS NOT NULL, coalesce(s.application_name, ''), coalesce(s.state, ''), coalesce(s.sync_state, ''),
       coalesce(greatest(pg_wal_lsn_diff(w.lsn, s.flush_lsn), 0)::int8, -1), s.reply_time,
       a.standby, a.disk, pg_wal_lsn_diff(w.flushed, '0/0')::int8, coalesce(s.usename, '')::text
  FROM (SELECT pg_current_wal_lsn() AS lsn, pg_current_wal_flush_lsn() AS flushed) w
 CROSS JOIN (SELECT count(*) FILTER (WHERE wait_event = 'SyncRep') AS standby,
                    count(*) FILTER (WHERE lower(wait_event) IN ('walwrite', 'walsync', 'walinitwrite', 'walinitsync')) AS disk
               FROM pg_stat_get_activity(NULL)) a
  LEFT JOIN pg_stat_replication s ON true
 ORDER BY s.application_name, s.pid`

	terminateSQL = `
SELECT count(*) FILTER (WHERE pg_terminate_backend(pid)) FROM pg_stat_replication WHERE application_name = $1`
)

// errDialedOnce keeps pgx from dialing again to cancel a statement. The server times the statement out itself, and a suspended
// server should not get more connections.
var errDialedOnce = errors.New("this connection cannot be reopened")

// connect opens a connection and verifies that pm is the listener.
func (w *Watcher) connect(ctx context.Context, pm *postmaster) (*pgx.Conn, error) {
	return dial(ctx, endpoint{dir: w.cfg.SocketDir, port: w.cfg.Port, user: w.cfg.User, timeout: w.cfg.Timeout},
		func(conn net.Conn) error { return verifyListenerPID(conn, pm.pid) })
}

// endpoint is a server's unix socket and the user to log in as.
type endpoint struct {
	dir     string
	port    uint16
	user    string
	timeout time.Duration // statement timeout

	isStandIn bool // opens a replication connection
}

// dial connects to the postgres database. check may reject the listener.
func dial(ctx context.Context, target endpoint, check func(net.Conn) error) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig("sslmode=disable")
	if err != nil {
		return nil, fmt.Errorf("prepare connection: %w", err)
	}
	// Override the environment variables that ParseConfig reads.
	c.Host, c.Port = target.dir, target.port
	c.User, c.Database, c.Password = target.user, "postgres", ""
	c.TLSConfig, c.Fallbacks = nil, nil
	c.ValidateConnect, c.AfterConnect = nil, nil
	c.ConnectTimeout = 0 // ctx bounds it
	c.RuntimeParams = map[string]string{
		"application_name":  appName,
		"statement_timeout": strconv.FormatInt(target.timeout.Milliseconds(), 10),
	}
	if target.user != "postgres" { // keep the limits of the monitoring role
		c.RuntimeParams["default_transaction_read_only"], c.RuntimeParams["lock_timeout"] = "on", "1s"
	}
	if target.isStandIn {
		c.RuntimeParams = map[string]string{"application_name": standInName, "replication": "true"}
	} else {
		pgsession.Apply(c)
	}
	dialed := false
	c.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if dialed {
			return nil, errDialedOnce
		}
		dialed = true
		var d net.Dialer
		conn, err := d.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if err := check(conn); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
	conn, err := pgx.ConnectConfig(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	return conn, nil
}

// verifyListenerPID returns an error unless process pid is the peer of conn.
func verifyListenerPID(conn net.Conn, pid int) error {
	unixConn, ok := conn.(*net.UnixConn)
	if !ok {
		return fmt.Errorf("identify the listening process: %s is not a unix socket", conn.RemoteAddr().Network())
	}
	rc, err := unixConn.SyscallConn()
	if err != nil {
		return fmt.Errorf("identify the listening process: %w", err)
	}
	var cred *unix.Ucred
	var credErr error
	if err := rc.Control(func(fd uintptr) {
		cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil {
		return fmt.Errorf("identify the listening process: %w", err)
	}
	if credErr != nil {
		return fmt.Errorf("identify the listening process: %w", credErr)
	}
	if int(cred.Pid) != pid {
		return fmt.Errorf("process %d listens on the socket, not the postmaster %d of the data directory", cred.Pid, pid)
	}
	return nil
}

// forceClose closes a connection in any state without waiting for the server.
func forceClose(conn *pgx.Conn) {
	_ = conn.PgConn().Conn().Close()
	_ = conn.Close(context.Background())
	<-conn.PgConn().CleanupDone()
}

// withConnLocked runs f on the persistent connection, reconnecting if it is missing or broken. The caller must hold w.sem. f's
// context is cancelled if the postmaster exits.
func (w *Watcher) withConnLocked(ctx context.Context, pm *postmaster, f func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, pm.timeout(w.cfg.Timeout))
	defer cancel()
	defer context.AfterFunc(pm.ctx, cancel)()
	for {
		reused := w.conn != nil
		if !reused {
			conn, err := w.connect(ctx, pm)
			if err == nil || isServerError(err) {
				pm.connectStall = stallTimer{} // counts as a successful connection check
			}
			if err != nil {
				return err
			}
			w.conn = conn
		}
		err := f(ctx, w.conn)
		if err == nil || !w.conn.IsClosed() {
			return err
		}
		w.dropConn()
		if !reused || ctx.Err() != nil {
			return err
		}
	}
}

func (w *Watcher) dropConn() {
	if w.conn != nil {
		forceClose(w.conn)
		w.conn = nil
	}
}

// queryRole queries the server's role and then the details for that role. If the returned probe has Kind set, any error is from
// the second query.
func queryRole(ctx context.Context, conn *pgx.Conn, p Probe) (Probe, error) {
	var recovery bool
	if err := conn.QueryRow(ctx, roleSQL).Scan(&recovery, &p.ConfigLoadedAt, &p.StandbyNames); err != nil {
		return p, fmt.Errorf("query PostgreSQL's role: %w", err)
	}
	if p.StandbyNames == StandInSetting {
		p.StandbyNames, p.NamesStandIn = "", true
	}
	if recovery {
		p.Kind = Recovery
		err := queryRecovery(ctx, conn, &p)
		return p, err
	}
	p.Kind = Primary
	err := queryPrimary(ctx, conn, &p)
	return p, err
}

func queryRecovery(ctx context.Context, conn *pgx.Conn, p *Probe) error {
	err := conn.QueryRow(ctx, recoverySQL).Scan(&p.ReceivedLSN, &p.ReplayedLSN, &p.Streaming, &p.Timeline)
	if err != nil {
		return fmt.Errorf("query PostgreSQL's recovery position: %w", err)
	}
	if p.Streaming {
		p.StreamedAt = p.At
	}
	return nil
}

func queryPrimary(ctx context.Context, conn *pgx.Conn, p *Probe) error {
	rows, err := conn.Query(ctx, primarySQL)
	if err != nil {
		return fmt.Errorf("query PostgreSQL's replicas: %w", err)
	}
	var r Replica
	var hasReplica bool
	var reply *time.Time
	_, err = pgx.ForEachRow(rows, []any{&p.WriteLSN, &p.Timeline, &hasReplica, &r.Name, &r.State, &r.SyncState, &r.LagBytes,
		&reply, &p.SyncWaiting, &p.DiskWaiting, &p.FlushLSN, &r.User}, func() error {
		if !hasReplica || r.Name == standInName {
			return nil
		}
		r.ReplyTime = time.Time{}
		if reply != nil {
			r.ReplyTime = *reply
		}
		p.Replicas = append(p.Replicas, r)
		if r.SyncState == "sync" || r.SyncState == "quorum" {
			p.SyncStandbys = append(p.SyncStandbys, r.Name)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("query PostgreSQL's replicas: %w", err)
	}
	return nil
}

// isServerError reports whether err came from the server, which is therefore alive.
func isServerError(err error) bool {
	var pgErr *pgconn.PgError
	return errors.As(err, &pgErr)
}

// isCannotConnectNow reports whether the server is running but not yet, or no longer, accepting connections.
func isCannotConnectNow(err error) bool {
	var pgErr *pgconn.PgError
	return errors.As(err, &pgErr) && pgErr.Code == sqlCannotConnectNow
}

// describeLostFiles returns the server's message if it has ended a login because the database's files are missing or damaged.
func describeLostFiles(err error) string {
	// The directory is missing; it has no valid PG_VERSION; a file is missing; a catalog is damaged.
	codes := []string{"3D000", "22023", "58P01", "XX001", "XX002"}
	var pgErr *pgconn.PgError
	if !errors.As(err, new(*pgconn.ConnectError)) || !errors.As(err, &pgErr) || !slices.Contains(codes, pgErr.Code) {
		return ""
	}
	return strings.TrimSuffix(pgErr.Message+": "+strings.TrimSuffix(pgErr.Detail, "."), ": ")
}

// diskSpace returns the free and total bytes of the WAL's file system, or zeros on error.
func diskSpace(dataDir string) (free, total uint64) {
	var st unix.Statfs_t
	err := unix.Statfs(filepath.Join(dataDir, "pg_wal"), &st)
	if errors.Is(err, os.ErrNotExist) {
		err = unix.Statfs(dataDir, &st)
	}
	if err != nil {
		return 0, 0
	}
	return st.Bavail * uint64(st.Frsize), st.Blocks * uint64(st.Frsize)
}

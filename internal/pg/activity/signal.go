package activity

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
)

// Find returns the session that an operator may signal. A zero started matches any session with this PID.
func Find(all []Session, pid int, started time.Time) (Session, error) {
	i := slices.IndexFunc(all, func(s Session) bool { return s.PID == pid })
	switch {
	case i < 0 || pid <= 0:
		return Session{}, fmt.Errorf("there is no session %d: list the current sessions with pgha top", pid)
	case !started.IsZero() && !started.Equal(all[i].Started):
		return Session{}, fmt.Errorf("session %d has ended, and another session has its PID now: list the sessions with pgha top", pid)
	case all[i].Internal:
		return Session{}, fmt.Errorf("session %d belongs to pgha or to PostgreSQL itself: choose a session of an application", pid)
	case all[i].Wait == "IPC:SyncRep":
		// After a cancel, the client would see a successful commit that a failover can lose.
		return Session{}, fmt.Errorf("session %d is committing and waits for the synchronous replica: see pgha status", pid)
	}
	return all[i], nil
}

// Signal cancels the query of s, or terminates s. conn must be a connection to a server on this host.
func Signal(ctx context.Context, conn *pgx.Conn, s Session, terminate bool) error {
	action, signal := "pg_cancel_backend(pid)", syscall.SIGINT
	if terminate {
		action, signal = "pg_terminate_backend(pid)", syscall.SIGTERM
	}
	// The monitoring role may not call these functions, so root sends the same signal itself.
	direct := conn.PgConn().ParameterStatus("is_superuser") != "on"
	if direct {
		action = "true"
	}
	var found bool
	err := conn.QueryRow(ctx, `SELECT coalesce(bool_or(`+action+`), false) FROM pg_stat_activity
		WHERE pid = $1 AND backend_start = $2 AND wait_event IS DISTINCT FROM 'SyncRep'`, s.PID, s.Started).Scan(&found)
	if err == nil && !found {
		return fmt.Errorf("session %d has ended or is committing: list the current sessions with pgha top", s.PID)
	}
	if err == nil && direct {
		err = syscall.Kill(s.PID, signal)
	}
	if err != nil {
		return fmt.Errorf("signal session %d: %w", s.PID, err)
	}
	return nil
}

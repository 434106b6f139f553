package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pace"
	"pgha/internal/base/stall"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
)

const (
	// Port is psql's default port. It only names the socket; there is no TCP listener.
	Port = 5432
	// pollInterval is the time between two looks at a recovering server.
	pollInterval = 200 * time.Millisecond
)

// Server is a temporary PostgreSQL server on restored data.
type Server struct {
	Workspace
	Cancel context.CancelFunc
	Exited chan struct{} // closed when the process exits
	// lastCommit is the time of the last replayed transaction; zero: there was none.
	lastCommit time.Time
}

// Kill ends the server without a checkpoint and waits for its exit.
func (s *Server) Kill() {
	s.Cancel()
	<-s.Exited
}

// Start starts the server. background lowers its priority, for restores without an outage. The server outlives ctx; stop it with
// [Server.Destroy] or [Server.ShutDown].
func (w Workspace) Start(ctx context.Context, background bool, options []string) (*Server, error) {
	log, err := os.OpenFile(w.logPath(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the log of the temporary instance: %w", err)
	}
	defer func() { _ = log.Close() }() // the server has its own descriptor
	serverCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	argv := append([]string{filepath.Join(w.BinDir, "postgres"), "-D", w.DataDir()}, options...)
	if background {
		argv = append([]string{"/usr/bin/nice", "-n", "10", "/usr/bin/ionice", "-c", "3"}, argv...)
	}
	cmd := w.Command(serverCtx, argv[0], argv[1:]...)
	// A server would pass PGOPTIONS on to the connections of foreign tables.
	cmd.Env = append(cmd.Environ(), "PGOPTIONS=")
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // skip the checkpoint
	cmd.WaitDelay = pgtool.KillGrace
	if err := cmd.Start(); err != nil {
		cancel()
		return nil, fmt.Errorf("start the temporary instance: %w", err)
	}
	if background { // the OOM killer must prefer it to the live server
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("1000"), 0) // it may have exited
	}
	s := &Server{Workspace: w, Cancel: cancel, Exited: make(chan struct{})}
	release := pace.Program(serverCtx, cmd.Process.Pid)
	stopWatching := stall.Watch(ctx, sessionsProbe(cmd.Process.Pid))
	go func() {
		defer close(s.Exited)
		defer stopWatching()
		defer release()
		_ = cmd.Wait() // the log has the reason
	}()
	return s, nil
}

// WaitReady waits until the server has reached its target and accepts connections.
func (s *Server) WaitReady(ctx context.Context, replayed func(file string)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for last := ""; ; {
		select {
		case <-s.Exited:
			return exitErrorFromLog(s.readLogTail())
		case <-ctx.Done():
			return fmt.Errorf("the temporary instance did not reach its recovery target: %w", context.Cause(ctx))
		case <-tick.C:
		}
		if file := lastReplayed(s.readLogTail()); file != last {
			last = file
			stall.Advance(ctx)
			if replayed != nil {
				replayed(file)
			}
		}
		if ready, err := s.isReady(ctx); ready || err != nil {
			return err
		}
	}
}

// cannotConnectNow is the SQLSTATE of a connection attempt during recovery.
const cannotConnectNow = "57P03"

// isReady reports whether recovery has ended; until then the server refuses connections. A refusal for any other reason is
// permanent and returned as an error.
func (s *Server) isReady(ctx context.Context) (bool, error) {
	// Each refused connection would add a log line and push out the lines about the end of the recovery.
	if pid, err := fsx.ReadFile(filepath.Join(s.DataDir(), "postmaster.pid")); err != nil || !strings.Contains(string(pid), "\nready") {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := s.Connect(ctx, "postgres")
	if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code != cannotConnectNow {
		return false, fmt.Errorf("the restored database refuses connections: %s",
			strings.TrimSpace(refusal.Message+". "+refusal.Detail+" "+refusal.Hint))
	}
	if err != nil {
		return false, nil // not ready yet
	}
	defer func() { _ = conn.Close(ctx) }()
	var inRecovery bool
	return conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&inRecovery) == nil && !inRecovery, nil
}

// Connect opens a superuser's session.
func (s *Server) Connect(ctx context.Context, database string) (*pgx.Conn, error) {
	c, err := postgres.SuperuserConfig(s.SocketDir(), Port)
	if err != nil {
		return nil, err
	}
	c.Database = database
	return pgx.ConnectConfig(ctx, c)
}

// Destroy kills the server and deletes its workspace.
func (s *Server) Destroy(ctx context.Context) error {
	s.Cancel()
	select {
	case <-s.Exited:
	case <-ctx.Done():
		return fmt.Errorf("stop the temporary instance: %w", context.Cause(ctx))
	}
	return s.Clear(ctx)
}

// ShutDown stops the server cleanly, so that its data is on disk and needs no recovery.
func (s *Server) ShutDown(ctx context.Context) error {
	const never = "--timeout=100000000" // pg_ctl cannot wait without a limit
	err := s.whileWorking(ctx, func(ctx context.Context) error {
		_, err := s.RunTool(ctx, "pg_ctl", "stop", "-D", s.DataDir(), "-s", "-w", "-m", "fast", never)
		return err
	})
	if err != nil {
		return err
	}
	select {
	case <-s.Exited:
	case <-ctx.Done():
		return fmt.Errorf("end the recovery: %w", context.Cause(ctx))
	}
	s.Cancel()
	return nil
}

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pace"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/stall"
	"pgha/internal/ops/restore/external"
	"pgha/internal/pg/maintain"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
)

const (
	// scratchPort is psql's default port. It only names the socket; there is no TCP listener.
	scratchPort          = 5432
	recoveryPollInterval = 200 * time.Millisecond
)

// Engine accesses a backup repository. [pgbackrest.Runner] implements it.
type Engine interface {
	Info(ctx context.Context) (pgbackrest.Info, error)
	Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error)
	Tablespaces(ctx context.Context, repo int, label string) ([]pgbackrest.Tablespace, error)
	Restore(ctx context.Context, o pgbackrest.RestoreOptions, progress pgbackrest.Progress) error
	Verify(ctx context.Context, repo int) error
	Get(ctx context.Context, repo int, name, to string) error
	GetFor(ctx context.Context, dataDir string, repo int, name, to string) error
	Push(ctx context.Context, file string) error
	StoreEvidence(ctx context.Context, e pgbackrest.Evidence) error
}

// Workspace holds the directories and environment of a single scratch server.
type Workspace struct {
	// Dir holds the data. It is on the live database's disk, which has the space.
	Dir string
	// RunDir holds the log and the socket directory, and belongs to root.
	RunDir string
	BinDir string // PostgreSQL binaries
	// UID and GID identify the PostgreSQL user.
	UID, GID int
	// Command returns a command that runs as that user.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Settings are the cluster's current PostgreSQL settings.
	Settings map[string]string

	// existingData is a data directory outside Dir, or "" for a new copy from a repository.
	existingData string
	// highestTimeline is the highest timeline ID in use. A new timeline gets a higher ID.
	highestTimeline uint32
	// externalDirs hold the copy's tablespaces and WAL outside Dir.
	externalDirs []string
	// external describes the effect of the recovery on other systems.
	external external.State
}

// SocketDir returns the socket directory, which only root and the PostgreSQL user can enter.
func (w Workspace) SocketDir() string { return filepath.Join(w.RunDir, "socket") }

func (w Workspace) dataDir() string {
	return cmp.Or(w.existingData, filepath.Join(w.Dir, "data"))
}
func (w Workspace) tablespacesDir() string { return filepath.Join(w.Dir, "spaces") }
func (w Workspace) logPath() string        { return filepath.Join(w.RunDir, "server.log") }

// Clear kills all processes in the workspace, including orphans of a crashed daemon, and deletes its directories.
func (w Workspace) Clear(ctx context.Context) error {
	if err := pgtool.KillAllIn(ctx, w.dataDir()); err != nil {
		return err
	}
	if w.existingData == "" { // a half-deleted copy must not count as restored
		if err := fsx.RemoveDurably(filepath.Join(w.dataDir(), markerFile)); err != nil {
			return fmt.Errorf("remove the temporary instance: %w", err)
		}
	}
	for _, dir := range append([]string{w.Dir, w.RunDir}, w.externalDirs...) {
		if err := fsx.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the temporary instance: %w", err)
		}
	}
	return nil
}

// scratchServer is a temporary PostgreSQL server on restored data.
type scratchServer struct {
	Workspace
	cancel context.CancelFunc
	exited chan struct{} // closed when the process exits
	// lastCommit is the time of the last replayed transaction; zero: there was none.
	lastCommit time.Time
}

// kill ends the server without a checkpoint and waits for its exit.
func (s *scratchServer) kill() {
	s.cancel()
	<-s.exited
}

// progressHooks receive the copied fraction, and then the name of each replayed WAL file.
type progressHooks struct {
	copied   pgbackrest.Progress
	replayed func(file string)
	retrying func(reason string) // needed only by a recovery with retries
	// copying is called before each backup is copied; it may be nil.
	copying func(context.Context, Workspace, candidate) error
}

// restoreScratch restores the plan's target into a server that is thrown away after use. A failure leaves nothing behind.
func (w Workspace) restoreScratch(ctx context.Context, plan recoveryPlan, readOnly bool, hooks progressHooks) (recovered, error) {
	r := recovery{Workspace: w, readOnly: readOnly, background: true, besideLive: true, hooks: hooks}
	r.layout = func(ctx context.Context, _ candidate, opts *pgbackrest.RestoreOptions) error {
		opts.TablespaceDir = w.tablespacesDir()
		return w.recreate(ctx, w.Dir, w.dataDir(), w.tablespacesDir())
	}
	out, err := r.recoverTo(ctx, plan)
	if err != nil {
		return out, errors.Join(err, w.Clear(context.WithoutCancel(ctx)))
	}
	// pg_dump fails on a broken unlogged sequence. If the repair fails, the other restored data is still useful.
	_, _ = maintain.NewSequenceRepair(pgsession.Local{SocketDir: w.SocketDir(), Port: scratchPort, User: "postgres"}).Run(ctx)
	return out, nil
}

// recreate deletes an earlier attempt and creates empty directories.
func (w Workspace) recreate(ctx context.Context, dirs ...string) error {
	err := cmp.Or(w.Clear(ctx), w.makeParents())
	for i := 0; err == nil && i < len(dirs); i++ {
		err = w.mkdir(dirs[i])
	}
	return err
}

// mkdir creates a directory for PostgreSQL's user.
func (w Workspace) mkdir(dir string) error {
	create := fsx.NewDir
	if slices.Contains(w.externalDirs, dir) { // the path comes from a link in the data directory
		create = fsx.ChosenBy(w.UID).NewDir
	}
	if err := create(dir, 0o700, w.UID, w.GID); err != nil {
		return fmt.Errorf("create a directory for the temporary instance: %w", err)
	}
	return nil
}

// serverSettings returns the settings of a recovering server, and creates its socket directory. The backup's own
// configuration is ignored: it names other paths and claims all of the host's memory.
func (w Workspace) serverSettings(ctx context.Context, durable, readOnly bool) (map[string]string, error) {
	control, err := w.tools().ReadControl(ctx, w.dataDir())
	if err != nil {
		return nil, err
	}
	preload, err := w.runTool(ctx, "postgres", "-D", w.dataDir(), "-C", "shared_preload_libraries")
	if err != nil {
		return nil, err
	}
	// The WAL may have records of a library that was added after the backup.
	preload = stripJobLibraries(preload + "," + w.Settings["shared_preload_libraries"])
	set := scratchSettings(control, preload, readOnly)
	if durable {
		set = durableSettings(control, preload)
	}
	raisePreparedLimit(set, w.Settings)
	if err := fsx.MakeDir(w.RunDir, 0o711, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return nil, err
	}
	if err := errors.Join(fsx.RemoveAll(w.SocketDir()), w.mkdir(w.SocketDir())); err != nil {
		return nil, err
	}
	hba := filepath.Join(w.RunDir, "pg_hba.conf")
	// Only root and the data's owner can enter the socket directory.
	if err := fsx.WriteFile(hba, []byte("local all all trust\n"), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return nil, err
	}
	set["hba_file"], set["unix_socket_directories"] = hba, w.SocketDir()
	return set, nil
}

func (w Workspace) tools() pgtool.Tools { return pgtool.Tools{BinDir: w.BinDir, Command: w.Command} }

// runTool runs a PostgreSQL binary and returns its standard output.
func (w Workspace) runTool(ctx context.Context, program string, args ...string) (string, error) {
	out, err := w.tools().Run(ctx, program, args...)
	return out.Stdout, err
}

// start starts the server. background lowers its priority, for restores without an outage. The server outlives ctx; stop it with
// [scratchServer.destroy] or [scratchServer.shutDown].
func (w Workspace) start(ctx context.Context, background bool, options []string) (*scratchServer, error) {
	log, err := os.OpenFile(w.logPath(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the log of the temporary instance: %w", err)
	}
	defer func() { _ = log.Close() }() // the server has its own descriptor
	serverCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	argv := append([]string{filepath.Join(w.BinDir, "postgres"), "-D", w.dataDir()}, options...)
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
	s := &scratchServer{Workspace: w, cancel: cancel, exited: make(chan struct{})}
	release := pace.Program(serverCtx, cmd.Process.Pid)
	stopWatching := stall.Watch(ctx, sessionsProbe(cmd.Process.Pid))
	go func() {
		defer close(s.exited)
		defer stopWatching()
		defer release()
		_ = cmd.Wait() // the log has the reason
	}()
	return s, nil
}

// waitReady waits until the server has reached its target and accepts connections.
func (s *scratchServer) waitReady(ctx context.Context, replayed func(file string)) error {
	tick := time.NewTicker(recoveryPollInterval)
	defer tick.Stop()
	for last := ""; ; {
		select {
		case <-s.exited:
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
func (s *scratchServer) isReady(ctx context.Context) (bool, error) {
	// Each refused connection would add a log line and push out the lines about the end of the recovery.
	if pid, err := fsx.ReadFile(filepath.Join(s.dataDir(), "postmaster.pid")); err != nil || !strings.Contains(string(pid), "\nready") {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := s.connect(ctx, "postgres")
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

func (s *scratchServer) connect(ctx context.Context, database string) (*pgx.Conn, error) {
	c, err := postgres.SuperuserConfig(s.SocketDir(), scratchPort)
	if err != nil {
		return nil, err
	}
	c.Database = database
	return pgx.ConnectConfig(ctx, c)
}

// logTailBytes is enough for PostgreSQL's final messages.
const logTailBytes = 32 << 10

// readLogTail returns the end of the server log, or "" if there is none.
func (w Workspace) readLogTail() string {
	f, err := fsx.Open(w.logPath())
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return ""
	}
	text := make([]byte, min(st.Size(), logTailBytes))
	n, _ := f.ReadAt(text, st.Size()-int64(len(text)))
	return string(text[:n])
}

// destroy kills the server and deletes its workspace.
func (s *scratchServer) destroy(ctx context.Context) error {
	s.cancel()
	select {
	case <-s.exited:
	case <-ctx.Done():
		return fmt.Errorf("stop the temporary instance: %w", context.Cause(ctx))
	}
	return s.Clear(ctx)
}

// shutDown stops the server cleanly, so that its data is on disk and needs no recovery.
func (s *scratchServer) shutDown(ctx context.Context) error {
	const never = "--timeout=100000000" // pg_ctl cannot wait without a limit
	err := s.whileWorking(ctx, func(ctx context.Context) error {
		_, err := s.runTool(ctx, "pg_ctl", "stop", "-D", s.dataDir(), "-s", "-w", "-m", "fast", never)
		return err
	})
	if err != nil {
		return err
	}
	select {
	case <-s.exited:
	case <-ctx.Done():
		return fmt.Errorf("end the recovery: %w", context.Cause(ctx))
	}
	s.cancel()
	return nil
}

package restore

import (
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
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
)

const (
	// scratchPort names the socket, and is what psql looks for by itself. Nothing listens.
	scratchPort = 5432
	// lookEvery is the pause between two looks at a server that recovers.
	lookEvery = 200 * time.Millisecond
)

// Engine reads a store. [pgbackrest.Runner] does.
type Engine interface {
	Info(ctx context.Context) (pgbackrest.Info, error)
	Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error)
	Spaces(ctx context.Context, repo int, label string) ([]pgbackrest.Space, error)
	Restore(ctx context.Context, o pgbackrest.Restore, progress pgbackrest.Progress) error
	Verify(ctx context.Context, repo int) error
	Get(ctx context.Context, repo int, name, to string) error
	Push(ctx context.Context, file string) error
}

// Place is where a host has a scratch server, one at a time.
type Place struct {
	// Dir holds its data. It is on the disk of the living database, which has the room.
	Dir string
	// Run holds its log and the directory of its socket. Root's alone.
	Run    string
	BinDir string // PostgreSQL's programs
	// UID and GID are PostgreSQL's user.
	UID, GID int
	// Command is a program that runs as that user.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Settings are the cluster's current PostgreSQL settings.
	Settings map[string]string

	// former is data that is there already, outside of Dir; "": it is made from a store.
	former string
	// taken is the highest number that another timeline has: a history that begins here gets a
	// higher one.
	taken uint32
	// outside are directories for parts of what is made, which lie elsewhere.
	outside []string
	// external describes the effect of the recovery on other systems.
	external externalState
}

// SocketDir is the directory of its socket, which only root and PostgreSQL's user can enter.
func (p Place) SocketDir() string { return filepath.Join(p.Run, "socket") }

func (p Place) data() string {
	if p.former != "" {
		return p.former
	}
	return filepath.Join(p.Dir, "data")
}
func (p Place) spaces() string { return filepath.Join(p.Dir, "spaces") }
func (p Place) log() string    { return filepath.Join(p.Run, "server.log") }

// Clear ends whatever runs there, also what a daemon that died has left, and removes it.
func (p Place) Clear(ctx context.Context) error {
	if err := pgtool.KillAllIn(ctx, p.data()); err != nil {
		return err
	}
	for _, dir := range append([]string{p.Dir, p.Run}, p.outside...) {
		if err := fsx.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the scratch server: %w", err)
		}
	}
	return nil
}

// scratch is a server that was made from a store.
type scratch struct {
	Place
	end   context.CancelFunc
	ended chan struct{} // closed when its process has ended
	// lastCommit is the time of the last replayed transaction; zero: there was none.
	lastCommit time.Time
}

// kill ends the server without a checkpoint and waits for its exit.
func (s *scratch) kill() {
	s.end()
	<-s.ended
}

// hears is told how far a scratch server is: how much is copied, and then which WAL file
// was replayed.
type hears struct {
	copied   pgbackrest.Progress
	replayed func(file string)
	retrying func(why string) // needed only by a recovery with retries
}

// restoreScratch restores the plan's target into a server that is thrown away after use. A failure leaves nothing behind.
func (p Place) restoreScratch(ctx context.Context, plan recoveryPlan, readOnly bool, tell hears) (recovered, error) {
	r := recovery{Place: p, readOnly: readOnly, background: true, besideLive: true, tell: tell}
	r.layout = func(ctx context.Context, _ candidate, from *pgbackrest.Restore) error {
		from.Spaces = p.spaces()
		return p.recreate(ctx, p.Dir, p.data(), p.spaces())
	}
	out, err := r.recoverTo(ctx, plan)
	if err != nil {
		return out, errors.Join(err, p.Clear(context.WithoutCancel(ctx)))
	}
	// pg_dump fails on a broken unlogged sequence. If the repair fails, the other restored data is still useful.
	_, _ = postgres.NewSequenceRepair(postgres.ReaderConfig{SocketDir: p.SocketDir(), Port: scratchPort, User: "postgres"}).Run(ctx)
	return out, nil
}

// recreate deletes an earlier attempt and creates empty directories.
func (p Place) recreate(ctx context.Context, dirs ...string) error {
	err := p.Clear(ctx)
	for i := 0; err == nil && i < len(dirs); i++ {
		err = p.mkdir(dirs[i])
	}
	return err
}

// mkdir creates a directory for PostgreSQL's user.
func (p Place) mkdir(dir string) error {
	create := fsx.NewDir
	if slices.Contains(p.outside, dir) { // the path comes from a link in the data directory
		create = fsx.ChosenBy(p.UID).NewDir
	}
	if err := create(dir, 0o700, p.UID, p.GID); err != nil {
		return fmt.Errorf("make room for the scratch server: %w", err)
	}
	return nil
}

// serverSettings returns the settings of a recovering server, and creates its socket directory. The backup's own
// configuration is ignored: it names other paths and claims all of the host's memory.
func (p Place) serverSettings(ctx context.Context, durable, readOnly bool) (map[string]string, error) {
	control, err := p.tools().ReadControl(ctx, p.data())
	if err != nil {
		return nil, err
	}
	preload, err := p.run(ctx, "postgres", "-D", p.data(), "-C", "shared_preload_libraries")
	if err != nil {
		return nil, err
	}
	// The WAL may have records of a library that was added after the backup.
	preload = harmless(preload + "," + p.Settings["shared_preload_libraries"])
	set := settings(control, preload, readOnly)
	if durable {
		set = lasting(control, preload)
	}
	raisePreparedLimit(set, p.Settings)
	if err := fsx.MakeDir(p.Run, 0o711, fsx.Keep, fsx.Keep); err != nil {
		return nil, err
	}
	if err := errors.Join(fsx.RemoveAll(p.SocketDir()), p.mkdir(p.SocketDir())); err != nil {
		return nil, err
	}
	hba := filepath.Join(p.Run, "pg_hba.conf")
	// Who can enter the socket's directory is root, or owns the data.
	if err := fsx.WriteFile(hba, []byte("local all all trust\n"), 0o644, fsx.Keep, fsx.Keep); err != nil {
		return nil, err
	}
	set["hba_file"], set["unix_socket_directories"] = hba, p.SocketDir()
	return set, nil
}

func (p Place) tools() pgtool.Tools { return pgtool.Tools{BinDir: p.BinDir, Command: p.Command} }

// run runs one of PostgreSQL's programs and returns its standard output.
func (p Place) run(ctx context.Context, program string, args ...string) (string, error) {
	out, err := p.tools().Run(ctx, program, args...)
	return out.Stdout, err
}

// start starts the server, in the background if nobody is down meanwhile. It ends by
// [scratch.stop] and [scratch.quit] alone, not with ctx.
func (p Place) start(ctx context.Context, background bool, options []string) (*scratch, error) {
	log, err := os.OpenFile(p.log(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("make the log of the scratch server: %w", err)
	}
	defer func() { _ = log.Close() }() // the server has its own
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	line := append([]string{filepath.Join(p.BinDir, "postgres"), "-D", p.data()}, options...)
	if background {
		line = append([]string{"/usr/bin/nice", "-n", "10", "/usr/bin/ionice", "-c", "3"}, line...)
	}
	cmd := p.Command(life, line[0], line[1:]...)
	// A server would pass PGOPTIONS on to the connections of foreign tables.
	cmd.Env = append(cmd.Environ(), "PGOPTIONS=")
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // nothing is worth a checkpoint
	cmd.WaitDelay = pgtool.KillGrace
	if err := cmd.Start(); err != nil {
		end()
		return nil, fmt.Errorf("start the scratch server: %w", err)
	}
	if background { // where memory runs out it goes, and not the living database
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", cmd.Process.Pid), []byte("1000"), 0) // it may have ended
	}
	s := &scratch{Place: p, end: end, ended: make(chan struct{})}
	go func() {
		defer close(s.ended)
		_ = cmd.Wait() // why it has ended is in its log
	}()
	return s, nil
}

// follow waits until the server has got to its target and answers.
func (s *scratch) follow(ctx context.Context, replayed func(file string)) error {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for last := ""; ; {
		select {
		case <-s.ended:
			return whyEnded(s.read())
		case <-ctx.Done():
			return fmt.Errorf("the scratch server has not got to its target: %w", context.Cause(ctx))
		case <-tick.C:
		}
		if file := lastReplayed(s.read()); file != last {
			last = file
			if replayed != nil {
				replayed(file)
			}
		}
		if there, err := s.answers(ctx); there || err != nil {
			return err
		}
	}
}

// cannotConnectNow is what PostgreSQL answers while it recovers.
const cannotConnectNow = "57P03"

// answers says whether the server has ended its recovery: it lets nobody in before. One that
// refuses for another reason would do so for ever.
func (s *scratch) answers(ctx context.Context) (bool, error) {
	// Each refused connection would add a line to the log, and push out those that tell where the recovery ended.
	if pid, err := fsx.ReadFile(filepath.Join(s.data(), "postmaster.pid")); err != nil || !strings.Contains(string(pid), "\nready") {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	conn, err := s.connect(ctx, "postgres")
	var refusal *pgconn.PgError
	if errors.As(err, &refusal) && refusal.Code != cannotConnectNow {
		return false, fmt.Errorf("the restored database lets nobody in: %s", strings.TrimSpace(refusal.Message+". "+refusal.Detail+" "+refusal.Hint))
	}
	if err != nil {
		return false, nil // it is not there yet
	}
	defer func() { _ = conn.Close(ctx) }()
	var recovers bool
	return conn.QueryRow(ctx, "SELECT pg_is_in_recovery()").Scan(&recovers) == nil && !recovers, nil
}

func (s *scratch) connect(ctx context.Context, database string) (*pgx.Conn, error) {
	c, err := postgres.AsSuperuser(s.SocketDir(), scratchPort)
	if err != nil {
		return nil, err
	}
	c.Database = database
	return pgx.ConnectConfig(ctx, c)
}

// logTail is more than PostgreSQL says of its end.
const logTail = 32 << 10

// read returns the end of the server's log; "" where there is none.
func (p Place) read() string {
	f, err := fsx.Open(p.log())
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return ""
	}
	text := make([]byte, min(st.Size(), logTail))
	n, _ := f.ReadAt(text, st.Size()-int64(len(text)))
	return string(text[:n])
}

// stop ends the server, and removes all of it.
func (s *scratch) stop(ctx context.Context) error {
	s.end()
	select {
	case <-s.ended:
	case <-ctx.Done():
		return fmt.Errorf("end the scratch server: %w", context.Cause(ctx))
	}
	return s.Clear(ctx)
}

// quit stops the server in order: what it has is on the disk, and needs no recovery.
func (s *scratch) quit(ctx context.Context) error {
	if _, err := s.run(ctx, "pg_ctl", "stop", "-D", s.data(), "-s", "-w", "-m", "fast", "-t", fmt.Sprint(int(quitTimeout/time.Second))); err != nil {
		return err
	}
	select {
	case <-s.ended:
	case <-ctx.Done():
		return fmt.Errorf("end the recovery: %w", context.Cause(ctx))
	}
	s.end()
	return nil
}

package major

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// Facts are what a node tells before an upgrade.
type Facts struct {
	Major   int    `json:"major"`
	Release string `json:"release"` // of the system, as "Debian GNU/Linux 13 (trixie)"
	Patroni string `json:"patroni"`
	// PgBackRest is the installed version while backups are on.
	PgBackRest string `json:"pgbackrest,omitempty"`
	// Installed is the version of the other PostgreSQL, and Available the one that apt has.
	Installed string `json:"installed,omitempty"`
	Available string `json:"available,omitempty"`
	// Missing are packages that apt has not for the other version.
	Missing []string `json:"missing,omitempty"`
	// Install are those that have to be installed.
	Install []string `json:"install,omitempty"`
	// Place is why there is no place for the data of the other version; "": there is.
	Place string `json:"place,omitempty"`
	Size  uint64 `json:"size"` // of the data
	// Kept is the size of the other version's data, if it is whole; 0: there is none.
	Kept uint64 `json:"kept,omitempty"`
	Free uint64 `json:"free"` // on its disk
}

func (m *Majors) look(ctx context.Context, w Wish) (f Facts, err error) {
	f.Major, f.Patroni = m.n.Config.PGMajor(), m.host.PatroniVersion()
	if b := m.n.World().Backups; b != nil && b.On {
		f.PgBackRest = pgbackrest.InstalledRelease(ctx)
	}
	if _, _, f.Release, err = host.OSRelease(); err != nil {
		return f, err
	}
	data := filepath.Clean(m.n.Config.Postgres.DataDir)
	if f.Free, _, err = host.DiskFree(filepath.Dir(data)); err != nil {
		return f, err
	}
	size, err := pgtool.DirSize(data, "lost+found")
	if err != nil {
		return f, err
	}
	f.Size = uint64(size)
	if f.Kept, err = kept(data, f, w); err != nil {
		return f, err
	}
	names, err := packagesOf(ctx, w)
	if err != nil {
		return f, err
	}
	known, err := host.Candidates(ctx, names...)
	if err != nil {
		return f, err
	}
	for i, name := range names {
		c := known[name]
		if i == 0 {
			f.Installed, f.Available = c.Installed, c.Available
		}
		switch {
		case c.Installed != "":
		case c.Available == "":
			f.Missing = append(f.Missing, name)
		default:
			f.Install = append(f.Install, name)
		}
	}
	if err := m.place(w); err != nil {
		f.Place = err.Error()
	}
	return f, nil
}

// kept is the size of the data of the version w.To, if it is whole.
func kept(data string, f Facts, w Wish) (uint64, error) {
	if f.Major == w.To {
		return f.Size, nil
	}
	other, err := dirOf(data, w.From, w.To)
	if err != nil {
		return 0, nil // look says it: see place
	}
	if info, err := patroni.InspectDataDir(other); err != nil || info.State != patroni.DataDirValid {
		return 0, err
	}
	size, err := pgtool.DirSize(other, "lost+found")
	return uint64(size), err
}

// packagesOf names the packages of the other version that go with those of this one, that
// of the server first.
func packagesOf(ctx context.Context, w Wish) ([]string, error) {
	all, err := host.InstalledHeld(ctx, w.From)
	if err != nil {
		return nil, err
	}
	return successors(all, w), nil
}

func successors(installed []string, w Wish) []string {
	out := []string{fmt.Sprintf("postgresql-%d", w.To)}
	from, to := fmt.Sprintf("-%d", w.From), fmt.Sprintf("-%d", w.To)
	for _, name := range installed {
		if !strings.HasPrefix(name, "postgresql") || !strings.Contains(name+"-", from+"-") || strings.Contains(name, "-dbgsym") || strings.HasPrefix(name, "postgresql-client") {
			continue
		}
		if other := strings.TrimSuffix(strings.Replace(name+"-", from+"-", to+"-", 1), "-"); !slices.Contains(out, other) {
			out = append(out, other)
		}
	}
	return out
}

// place says why the data of the other version has no place beside this one's.
func (m *Majors) place(w Wish) error {
	data := filepath.Clean(m.n.Config.Postgres.DataDir)
	other, err := dirOf(data, w.From, w.To)
	if err != nil {
		return err
	}
	info, err := patroni.InspectDataDir(data)
	if err != nil {
		return err
	}
	if info.Tablespaces {
		return errors.New("it has table spaces, which pgha does not upgrade yet")
	}
	above := filepath.Dir(other)
	for {
		if _, err := os.Stat(above); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		above = filepath.Dir(above)
	}
	var own, there unix.Stat_t
	if err := errors.Join(unix.Stat(data, &own), unix.Stat(above, &there)); err != nil {
		return fmt.Errorf("look at %s: %w", above, err)
	}
	if own.Dev != there.Dev {
		return fmt.Errorf("%s is on another file system than %s, so that it cannot share its files: mount the disk one directory higher", other, data)
	}
	if err := unix.Access(above, unix.W_OK); err != nil {
		return fmt.Errorf("%s is read-only for pgha: let it write there (sandbox.writable in pgha.yml)", above)
	}
	if _, err := os.Lstat(other); err == nil && !m.ours(other) {
		return fmt.Errorf("%s is there already, and pgha has not made it: move it elsewhere", other)
	}
	return nil
}

// mark is beside a directory of data that pgha has made for an upgrade, until that serves.
func mark(dir string) string { return dir + ".upgrading" }

func (m *Majors) ours(dir string) bool {
	_, err := os.Stat(mark(dir))
	return err == nil
}

// remove removes a directory of data, which may have terabytes.
func (m *Majors) remove(dir string) error {
	defer m.host.Long()()
	return fsx.RemoveAll(dir)
}

// clear removes a directory that was made for an upgrade which came to nothing.
func (m *Majors) clear(dir string) error {
	if !m.ours(dir) {
		return nil
	}
	if err := m.remove(dir); err != nil {
		return fmt.Errorf("remove what was made for the upgrade: %w", err)
	}
	return m.unmark(dir)
}

func (m *Majors) unmark(dir string) error {
	if err := errors.Join(fsx.RemoveAll(workDir(dir)), fsx.RemoveAll(mark(dir))); err != nil {
		return fmt.Errorf("remove what was made for the upgrade: %w", err)
	}
	return nil
}

// workDir is where the programs of an upgrade work, and leave their logs.
func workDir(dir string) string { return dir + ".work" }

// mkdir makes a directory of PostgreSQL's user, and those above it.
func (m *Majors) mkdir(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := m.mkdir(filepath.Dir(dir)); err != nil {
		return err
	}
	u := m.host.DatabaseUser()
	return fsx.MakeDir(dir, 0o750, int(u.UID), int(u.GID))
}

func (m *Majors) install(ctx context.Context, w Wish) (none node.None, err error) {
	f, err := m.look(ctx, w)
	if err != nil || len(f.Install) == 0 {
		return none, err
	}
	m.n.Log.Info("installing another major version of PostgreSQL", "packages", f.Install)
	return none, m.host.InstallPackages(context.WithoutCancel(ctx), f.Install...)
}

// ready returns when this node has done what the first phase asks for.
func (m *Majors) ready(ctx context.Context, _ node.None) (none node.None, err error) {
	for {
		m.mu.Lock()
		followed := m.followed
		m.mu.Unlock()
		if followed == phaseReady || followed == phaseTurn {
			return none, nil
		}
		if c := m.course.Known(); c != nil && !slices.Contains([]phase{phaseReady, phaseTurn, "", phaseGaveUp, phaseKept, phaseCopy}, c.Phase) {
			return none, cluster.Refusal(cluster.CodeConflict, "no upgrade begins now")
		}
		m.n.Wake()
		if !node.Sleep(ctx, 100*time.Millisecond) {
			return none, fmt.Errorf("%s has not prepared for the upgrade: %w", m.n.Config.Name, context.Cause(ctx))
		}
	}
}

// Halted is a PostgreSQL that was stopped.
type Halted struct {
	SystemID string `json:"system_id"`
	// Checkpoint is where its last one is, and State what it says of its end.
	Checkpoint string `json:"checkpoint"`
	State      string `json:"state"`
}

// halt stops this node's PostgreSQL if the cluster's way asks for it. A replica first replays
// all that it has received.
func (m *Majors) halt(ctx context.Context, _ node.None) (out Halted, err error) {
	c, _, err := m.course.Await(ctx)
	if err != nil {
		return out, err
	}
	what := decideMode(c, m.n.Config.Name)
	if what == runs || c.Phase == phaseReady {
		return out, cluster.Refusal(cluster.CodeConflict, "no upgrade asks for the end of PostgreSQL on %s", m.n.Config.Name)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ops.HaltTimeout)
	defer cancel()
	m.downtime.Hold(true)
	if what == alone {
		m.replayed(ctx)
	}
	m.downtime.Stopping.Lock()
	defer m.downtime.Stopping.Unlock()
	if m.host.DatabaseRuns() {
		if err := m.downtime.StopLocked(ctx, m.n.Config.Name); err != nil {
			return out, err
		}
	}
	if c.Phase == phaseLeave { // its data may be a copy that is not whole, and is given up
		return out, nil
	}
	data := m.n.Config.Postgres.DataDir
	control, err := m.tools(m.n.Config.Postgres.BinDir, "/").ReadControl(ctx, data)
	if err != nil {
		return out, err
	}
	return Halted{SystemID: patroni.SystemID(data), Checkpoint: control.Checkpoint, State: control.State}, nil
}

// replayed waits until a replica whose primary has stopped has replayed what it has.
func (m *Majors) replayed(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	conn, err := m.n.LocalPostgres(ctx)
	if err != nil {
		return // then the checkpoints differ, which is looked at
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	for {
		var done bool
		err := conn.QueryRow(ctx, "SELECT NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= pg_last_wal_receive_lsn() AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver)").Scan(&done)
		if err != nil || done || !node.Sleep(ctx, 20*time.Millisecond) {
			return
		}
	}
}

// exec runs one of PostgreSQL's programs in a directory, and returns what it prints.
func (m *Majors) exec(ctx context.Context, dir, path string, args ...string) (string, error) {
	out, err := m.tools(filepath.Dir(path), dir).Run(ctx, filepath.Base(path), args...)
	return out.Stdout + out.Stderr, err
}

func (m *Majors) tools(binDir, workingDir string) pgtool.Tools {
	return pgtool.Tools{BinDir: binDir, Command: m.host.DatabaseCommand, Dir: workingDir}
}

// tail is the end of what a program has printed, on one line.
func tail(text string) string {
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	var out []string
	for _, line := range lines[max(0, len(lines)-6):] {
		out = append(out, strings.TrimSpace(line))
	}
	return strings.Join(out, "; ")
}

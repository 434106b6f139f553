package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/cluster"
	"pgha/internal/fsx"
	"pgha/node"
	"pgha/patroni"
	"pgha/pgbackrest"
)

const (
	// markName is the file by which data is known that was made by a journey. It is written
	// when the data is whole.
	markName = "pgha.restored"
	// quitTimeout bounds the checkpoint of a server that has replayed its WAL.
	quitTimeout = time.Hour
)

// Rebuilt is another state of the database that is whole, and was looked at.
type Rebuilt struct {
	Timeline  uint32    `json:"timeline"`
	Newest    time.Time `json:"newest,omitzero"` // the last commit; zero: not known
	Databases int       `json:"databases"`
	Size      int64     `json:"size"`
}

// mark is what stands in that file.
type mark struct {
	ID string `json:"id"`
	Rebuilt
}

// marked reads the mark of a journey in a data directory; ok is false if it is another's.
func marked(dir, id string) (m mark, ok bool, err error) {
	err = fsx.ReadJSON(filepath.Join(dir, markName), &m)
	if errors.Is(err, fs.ErrNotExist) {
		return mark{}, false, nil
	}
	return m, err == nil && m.ID == id, err
}

// rebuilding is the place where another state is made from the store.
func (r *Restores) rebuilding() Place {
	p := r.place("restoring")
	parts, err := partsOf(filepath.Clean(r.n.Config.Postgres.DataDir))
	r.n.Problem("parts of the database", err)
	for _, part := range parts {
		p.outside = append(p.outside, part.making())
	}
	return p
}

// asidePath is where the former data of a journey is.
func (r *Restores) asidePath(j journey) string {
	return filepath.Join(filepath.Dir(filepath.Clean(r.n.Config.Postgres.DataDir)), j.Aside)
}

// mine reads the journey that is under way, which has to be this node's work.
func (r *Restores) mine(ctx context.Context, asks func(journey) bool) (j journey, err error) {
	c, _, err := r.course.Await(ctx)
	if err != nil {
		return j, err
	}
	if c.Now == nil || !asks(*c.Now) || c.Now.Node != r.n.Config.Name {
		return j, cluster.Refusal(cluster.CodeConflict, "no restore asks for anything on %s now", r.n.Config.Name)
	}
	return *c.Now, nil
}

// rebuild makes the state that is asked for, beside the data of this node.
func (r *Restores) rebuild(ctx context.Context, _ node.None) (out Rebuilt, err error) {
	j, err := r.mine(ctx, func(j journey) bool { return j.Phase == phaseRestore || j.overwrites() })
	if err != nil {
		return out, err
	}
	ctx, end, err := r.begin(ctx, j.String())
	if err != nil {
		return out, err
	}
	defer end()
	if j.overwrites() {
		return r.overwrite(ctx, j)
	}
	if r.host.Runs() {
		return out, fmt.Errorf("PostgreSQL still runs on %s", r.n.Config.Name)
	}
	if j.Discard {
		return out, r.mayOverwrite(ctx, j)
	}
	p := r.rebuilding()
	if j.Undo && !j.FromStore {
		p.Dir, p.former = "", r.asidePath(j)
	}
	if m, ok, err := marked(p.data(), j.ID); err != nil || ok {
		return m.Rebuilt, err
	}
	p.taken = r.takenBy(ctx)
	switch e, off := r.engine(); {
	case p.former == "" && off != nil:
		return out, off
	case p.former == "":
		out, err = r.fetch(ctx, e, p, j.Target)
	case off != nil:
		out, err = p.resume(ctx, "/bin/false", r.hears())
	default: // it has all of its WAL: a store that fails now is not in the way back
		out, err = p.resume(ctx, pgbackrest.GetCommand(r.n.Paths.BackupConf(), p.former), r.hears())
	}
	if err != nil {
		return out, explained(err)
	}
	return out, p.mark(j.ID, out)
}

// mark says that data is whole, and made by a journey.
func (p Place) mark(id string, out Rebuilt) error {
	data, err := json.Marshal(mark{id, out})
	if err != nil {
		return fmt.Errorf("encode the mark of restored data: %w", err)
	}
	return fsx.WriteFile(filepath.Join(p.data(), markName), data, 0o600, p.UID, p.GID)
}

// fetch makes a state of the database from the store.
func (r *Restores) fetch(ctx context.Context, e Engine, p Place, to Target) (out Rebuilt, err error) {
	// The newest state is whole only with what the primary has written last.
	if err := pushWaiting(ctx, e, r.n.Config.Postgres.DataDir); err != nil {
		return out, err
	}
	t := to.target()
	w, err := r.reachApart(ctx, e, t)
	if err != nil {
		return out, err
	}
	var short notReached
	for _, begin := range w.backups {
		from := w.restore(begin, t)
		parts, err := w.parts(ctx, e, begin.Label, filepath.Clean(r.n.Config.Postgres.DataDir))
		if err != nil {
			return out, err
		}
		for _, part := range parts {
			place := part.making()
			p.outside = append(p.outside, place)
			part.putIn(&from, place)
		}
		out, err = p.fetch(ctx, e, from, r.hears())
		if !errors.As(err, &short) {
			return out, err
		}
	}
	return out, refuseNotReached(t, short)
}

// pushWaiting stores the WAL that a primary that has stopped could not store any more.
func pushWaiting(ctx context.Context, e Engine, dataDir string) error {
	wal := filepath.Join(dataDir, "pg_wal")
	ready, err := filepath.Glob(filepath.Join(wal, "archive_status", "*.ready"))
	if err != nil {
		return fmt.Errorf("look for WAL that is not stored: %w", err)
	}
	for _, mark := range ready {
		file := filepath.Join(wal, strings.TrimSuffix(filepath.Base(mark), ".ready"))
		if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
			continue // of a damaged database
		}
		if err := e.Push(ctx, file); err != nil {
			return err
		}
	}
	return nil
}

// fetch copies a backup, and has a server replay the WAL up to the target and end there.
// Whatever fails leaves nothing behind.
func (p Place) fetch(ctx context.Context, engine Engine, from pgbackrest.Restore, tell hears) (out Rebuilt, err error) {
	if err := p.Clear(ctx); err != nil {
		return out, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.Clear(context.WithoutCancel(ctx)))
		}
	}()
	for _, dir := range []string{p.Dir, p.data()} {
		if err := p.mkdir(dir); err != nil {
			return out, err
		}
	}
	from.Dir = p.data()
	if err := engine.Restore(ctx, from, tell.copied); err != nil {
		return out, err
	}
	return p.recover(ctx, from.Timeline, tell)
}

// recover has a server replay the WAL over what was copied, on a timeline.
func (p Place) recover(ctx context.Context, follows uint32, tell hears) (out Rebuilt, err error) {
	// What Patroni knew then of the cluster's settings.
	if err := fsx.Remove(filepath.Join(p.data(), "patroni.dynamic.json")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return out, fmt.Errorf("remove the settings of the past: %w", err)
	}
	// Data that is overwritten has no living one beside it, and is lost if it does not get to its
	// target: it may have table spaces where they were.
	if p.former == "" {
		if err := p.bar(); err != nil {
			return out, err
		}
	}
	if out, err = p.settle(ctx, follows, nil, tell); err != nil {
		return out, err
	}
	return out, p.unbar()
}

// resume has data that was moved aside go on from where it was stopped, with a history of
// its own: that of the time since is in the store, and must not be mixed up with it. It
// changes nothing that was committed, and can be repeated.
func (p Place) resume(ctx context.Context, restoreCommand string, tell hears) (out Rebuilt, err error) {
	if info, err := patroni.InspectDataDir(p.data()); err != nil || info.State != patroni.DataDirValid {
		return out, errors.Join(err, cluster.Refusal(cluster.CodeConflict, "there is no data any more in %s", p.data()))
	}
	if err := p.end(ctx); err != nil {
		return out, err
	}
	if err := fsx.WriteFile(filepath.Join(p.data(), "recovery.signal"), nil, 0o600, p.UID, p.GID); err != nil {
		return out, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.end(context.WithoutCancel(ctx)))
		}
	}()
	control, err := p.run(ctx, "pg_controldata", "-D", p.data())
	if err != nil {
		return out, err
	}
	follows, err := timelineOf(control)
	if err != nil {
		return out, err
	}
	return p.settle(ctx, follows, map[string]string{"restore_command": restoreCommand, "recovery_target_timeline": "current"}, tell)
}

// end ends whatever runs there, and leaves the data.
func (p Place) end(ctx context.Context) error {
	if err := endAll(ctx, p.data()); err != nil {
		return err
	}
	if err := fsx.RemoveAll(p.Run); err != nil {
		return fmt.Errorf("remove the scratch server's directory: %w", err)
	}
	return nil
}

// settle has a server recover the data on a timeline, looks at it, and stops it in order.
func (p Place) settle(ctx context.Context, follows uint32, with map[string]string, tell hears) (out Rebuilt, err error) {
	options, err := p.optionsBy(ctx, func(control, preload string) (map[string]string, error) {
		set, err := lasting(control, preload)
		for name, value := range with {
			set[name] = value
		}
		return set, err
	})
	if err != nil {
		return out, err
	}
	if err := p.reserve(follows); err != nil {
		return out, err
	}
	s, err := p.start(ctx, false, options)
	if err != nil {
		return out, err
	}
	defer func() {
		if err != nil {
			s.end()
		}
	}()
	if err := s.follow(ctx, tell.replayed); err != nil {
		return out, err
	}
	if out, err = s.inspect(ctx); err != nil {
		return out, fmt.Errorf("the restored database cannot be read, and is not used: %w", err)
	}
	if err := s.quit(ctx); err != nil {
		return out, err
	}
	control, err := p.run(ctx, "pg_controldata", "-D", p.data())
	if err != nil {
		return out, err
	}
	if out.Timeline, err = timelineOf(control); err != nil {
		return out, err
	}
	if err := p.release(); err != nil {
		return out, err
	}
	path := filepath.Join(p.data(), patroni.AutoConf)
	conf, err := fsx.ReadFile(path)
	if err != nil {
		return out, fmt.Errorf("read the settings of the restored database: %w", err)
	}
	if err := fsx.WriteFile(path, []byte(withoutRecovery(string(conf))), 0o600, p.UID, p.GID); err != nil {
		return out, err
	}
	return out, fsx.RemoveAll(p.Run)
}

// inspect looks at a restored database before anybody is let in: each of its databases
// lets one in, and has the files of all its tables and indexes.
func (s *scratch) inspect(ctx context.Context) (out Rebuilt, err error) {
	out.Newest = newestCommit(s.read())
	names, err := s.databases(ctx)
	if err != nil {
		return out, err
	}
	out.Databases = len(names)
	for _, name := range names {
		conn, err := s.connect(ctx, name)
		if err != nil {
			return out, err
		}
		var size int64
		err = conn.QueryRow(ctx, "SELECT coalesce(sum(pg_relation_size(oid)), 0)::int8 FROM pg_class WHERE relkind IN ('r', 'i', 't', 'm', 'S')").Scan(&size)
		_ = conn.Close(ctx)
		if err != nil {
			return out, fmt.Errorf("database %s: %w", name, err)
		}
		out.Size += size
	}
	return out, nil
}

func (s *scratch) databases(ctx context.Context) ([]string, error) {
	conn, err := s.connect(ctx, "postgres")
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	rows, err := conn.Query(ctx, "SELECT datname FROM pg_database WHERE datallowconn")
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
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

// swap puts the state that was made in the place of this node's data, which is aside
// afterwards. Nothing runs meanwhile, and it goes on from wherever it was cut off.
func (r *Restores) swap(ctx context.Context, _ node.None) (out Rebuilt, err error) {
	j, err := r.mine(ctx, func(j journey) bool { return j.Phase == phasePlace })
	if err != nil {
		return out, err
	}
	if r.host.Runs() {
		return out, fmt.Errorf("PostgreSQL still runs on %s", r.n.Config.Name)
	}
	data, aside := filepath.Clean(r.n.Config.Postgres.DataDir), r.asidePath(j)
	made, former := r.rebuilding().data(), aside
	if j.Undo && !j.FromStore {
		made, former = aside, aside+".former"
		err = hideParts(data, made)
	} else {
		err = keepParts(made, j.ID)
	}
	if err != nil {
		return out, err
	}
	out, err = exchange(data, made, former, j.ID)
	if err != nil {
		return out, err
	}
	if former != aside {
		if err := move(former, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return out, err
		}
	}
	return out, r.rebuilding().Clear(ctx)
}

// exchange moves data to former, and made to where it was, if that has not been done. Made
// is known by its mark.
func exchange(data, made, former, id string) (Rebuilt, error) {
	if m, there, err := marked(data, id); err != nil || there {
		return m.Rebuilt, err
	}
	m, whole, err := marked(made, id)
	if err != nil {
		return m.Rebuilt, err
	}
	if !whole {
		return m.Rebuilt, fmt.Errorf("the restored data is not in %s: nothing was moved", made)
	}
	if _, err := os.Lstat(former); err == nil { // cut off between the two
		if err := fsx.Remove(data); err != nil && !errors.Is(err, fs.ErrNotExist) { // an empty one, if any
			return m.Rebuilt, fmt.Errorf("make room for the restored data: %w", err)
		}
	} else if err := move(data, former); err != nil {
		return m.Rebuilt, err
	}
	return m.Rebuilt, move(made, data)
}

// move renames a directory durably, and never onto another one.
func move(from, to string) error { return moveWith(fsx.Rename, from, to) }

func moveWith(rename func(from, to string) error, from, to string) error {
	if _, err := os.Lstat(from); err != nil {
		return fmt.Errorf("move data: %w", err)
	}
	if _, err := os.Lstat(to); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, fmt.Errorf("%s is in the way of %s: move it elsewhere, and repeat", to, from))
	}
	if err := rename(from, to); err != nil {
		return fmt.Errorf("move data: %w", err)
	}
	return errors.Join(fsx.SyncDir(filepath.Dir(from)), fsx.SyncDir(filepath.Dir(to)))
}

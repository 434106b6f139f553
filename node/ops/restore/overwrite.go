package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"pgha/cluster"
	"pgha/internal/fsx"
	"pgha/pgbackrest"
)

// A host may have no room for a second copy of its database, or its data cannot be moved
// aside. Then the present data is made into the other state, where it differs. There is no way
// back but to have what the store has.

// overwrites says whether a journey may have changed the present data.
func (j journey) overwrites() bool { return j.Discard && j.Phase == phasePlace }

// mayOverwrite makes sure that the store has all of the present data, and what is asked for.
func (r *Restores) mayOverwrite(ctx context.Context, j journey) error {
	e, err := r.engine()
	if err != nil {
		return err
	}
	if err := pushWaiting(ctx, e, r.n.Config.Postgres.DataDir); err != nil {
		return explained(err)
	}
	_, _, err = r.reachInstead(ctx, e, j.Target.target())
	return explained(err)
}

// overwrite makes the data of this node into the state that is asked for. It goes on from
// wherever it was cut off.
func (r *Restores) overwrite(ctx context.Context, j journey) (out Rebuilt, err error) {
	r.halting.Lock() // what recovers here is no PostgreSQL that was forgotten
	defer r.halting.Unlock()
	data := filepath.Clean(r.n.Config.Postgres.DataDir)
	if m, ok, err := marked(data, j.ID); err != nil || ok {
		return m.Rebuilt, err
	}
	e, err := r.engine()
	if err != nil {
		return out, err
	}
	t := j.Target.target()
	w, parts, err := r.reachInstead(ctx, e, t)
	if err != nil {
		return out, explained(err)
	}
	from := func(t target) pgbackrest.Restore {
		from := w.restore(w.backups[0], t)
		for _, part := range parts {
			part.putIn(&from, part.place)
		}
		return from
	}
	p := r.rebuilding()
	p.former, p.taken = data, r.takenBy(ctx)
	out, err = p.overwrite(ctx, e, from(t), r.hears())
	if errors.As(err, new(notReached)) { // nothing was committed between the newest state and that time
		out, err = p.overwrite(ctx, e, from(target{timeline: t.timeline}), r.hears())
	}
	if err != nil {
		return out, explained(err)
	}
	return out, p.mark(j.ID, out)
}

// reachInstead finds the way to a target for data that gives way to it, and where the parts
// of that are.
func (r *Restores) reachInstead(ctx context.Context, e Engine, t target) (w way, parts []part, err error) {
	// What is not found has cost the data.
	if t.point != "" && r.pointed(ctx, t.point).IsZero() {
		return w, nil, cluster.Refusal(cluster.CodeBadRequest, "it is not known when the restore point %q was made: with --discard give a time", t.point)
	}
	if w, err = r.find(ctx, e, t); err != nil {
		return w, nil, err
	}
	data := filepath.Clean(r.n.Config.Postgres.DataDir)
	if parts, err = w.parts(ctx, e, w.backups[0].Label, data); err != nil {
		return w, nil, err
	}
	now, err := partsOf(data)
	if err != nil {
		return w, nil, err
	}
	return w, parts, decideOverwrite(now, parts)
}

// decideOverwrite refuses what would leave a database that is neither the one nor the other.
func decideOverwrite(now, then []part) error {
	for _, p := range now {
		if !slices.ContainsFunc(then, func(t part) bool { return t.link == p.link }) {
			return cluster.Refusal(cluster.CodeConflict, "the table space in %s was created after the backup, and cannot be made into an earlier state: make another one with pgha backup now, and choose a time after it", p.place)
		}
	}
	return nil
}

// overwrite copies what differs from a backup, and has a server replay the WAL up to the
// target and end there.
func (p Place) overwrite(ctx context.Context, engine Engine, from pgbackrest.Restore, tell hears) (out Rebuilt, err error) {
	if err := p.end(ctx); err != nil {
		return out, err
	}
	parts, err := partsOf(p.data())
	if err != nil {
		return out, err
	}
	for _, dir := range append(parts, part{place: p.data()}) {
		if err := p.own(dir.place); err != nil {
			return out, err
		}
	}
	from.Dir, from.Delta = p.data(), true
	if err := engine.Restore(ctx, from, tell.copied); err != nil {
		return out, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.end(context.WithoutCancel(ctx)))
		}
	}()
	return p.recover(ctx, from.Timeline, tell)
}

// own has all files below a directory be PostgreSQL's user's. PgBackRest ends at the first that
// is not, as a link that root has made, when the database is no whole one any more.
func (p Place) own(dir string) error {
	open := fsx.OpenRoot
	if dir != p.data() { // the path comes from a link in the data directory
		open = fsx.ChosenBy(p.UID).OpenRoot
	}
	root, err := open(dir)
	if err != nil {
		return fmt.Errorf("look whose the data is: %w", err)
	}
	defer func() { _ = root.Close() }()
	err = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := d.Info()
		if err != nil {
			return err
		}
		if owner, ok := st.Sys().(*syscall.Stat_t); ok && int(owner.Uid) == p.UID && int(owner.Gid) == p.GID {
			return nil
		}
		return root.Lchown(name, p.UID, p.GID)
	})
	if err != nil {
		return fmt.Errorf("have all of the data be PostgreSQL's user's: %w", err)
	}
	return nil
}

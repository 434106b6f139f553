package restore

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// A host may have no room for a second copy of its database, or its data cannot be moved
// aside. Then the present data is made into the other state, where it differs. There is no way
// back but to have what the store has.

// overwrites says whether a journey may have changed the present data.
func (j journey) overwrites() bool { return j.Discard && j.Phase == phasePlace }

// mayOverwrite checks, while the data is still intact, that the repository reaches the target.
func (r *Restores) mayOverwrite(ctx context.Context, j journey, control pgtool.Control) error {
	plan, err := r.reachInstead(ctx, j.Target.target())
	if err != nil {
		return err
	}
	if control.State != cleanShutdown && plan.to.at.After(plan.last.at.Add(time.Second)) {
		return cluster.Refusal(cluster.CodeConflict,
			"the last WAL was archived at %s, and later commits are only in the data that --discard would overwrite: choose an earlier time",
			told(plan.last.at))
	}
	return decideComplete(plan, control)
}

// overwrite makes the data of this node into the state that is asked for. It goes on from
// wherever it was cut off.
func (r *Restores) overwrite(ctx context.Context, j journey) (out Rebuilt, err error) {
	r.downtime.Stopping.Lock() // what recovers here is no PostgreSQL that was forgotten
	defer r.downtime.Stopping.Unlock()
	data := filepath.Clean(r.n.Config.Postgres.DataDir)
	if m, ok, err := marked(data, j.ID); err != nil || ok {
		return m.Rebuilt, err
	}
	plan, err := r.reachInstead(ctx, j.Target.target())
	if err != nil {
		return out, explained(err)
	}
	for i, c := range plan.candidates { // the primary stopped after the target, perhaps without another commit
		plan.candidates[i].abandoned = c.abandoned || j.Clean && c.timeline == j.From && j.Stopped.Sub(plan.last.at) < archiveDelay
	}
	p := r.rebuilding()
	p.former, p.taken, p.external = data, r.takenBy(ctx), r.externalOf(j)
	out, err = p.overwriting(plan, r.hears()).restoreDurable(ctx, plan)
	if err != nil {
		return out, explained(err)
	}
	return out, p.mark(j.ID, out)
}

// reachInstead plans a recovery that overwrites this node's data.
func (r *Restores) reachInstead(ctx context.Context, t target) (plan recoveryPlan, err error) {
	// That a restore point does not exist would show only after the data was overwritten.
	if t.point != "" && r.pointed(ctx, t.point).IsZero() {
		return plan, cluster.Refusal(cluster.CodeBadRequest, "it is not known when the restore point %q was made: with --discard give a time", t.point)
	}
	if plan, err = r.find(ctx, t); err != nil {
		return plan, err
	}
	data := filepath.Clean(r.n.Config.Postgres.DataDir)
	then, err := plan.parts(ctx, data)
	if err != nil {
		return plan, err
	}
	now, err := partsOf(data)
	if err != nil {
		return plan, err
	}
	return plan, decideOverwrite(now, then)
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

// overwriting is a recovery over existing data. pgBackRest copies only the files that differ.
func (p Place) overwriting(plan recoveryPlan, tell hears) *recovery {
	layout := func(ctx context.Context, c candidate, from *pgbackrest.Restore) error {
		if err := p.end(ctx); err != nil {
			return err
		}
		now, err := partsOf(p.data())
		if err != nil {
			return err
		}
		for _, dir := range append(now, part{place: p.data()}) {
			if err := p.own(dir.place); err != nil {
				return err
			}
		}
		then, err := c.parts(ctx, plan.engine, p.data())
		for _, part := range then {
			part.putIn(from, part.place)
		}
		from.Delta = true
		return err
	}
	return &recovery{Place: p, layout: layout, durable: true, tell: tell}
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

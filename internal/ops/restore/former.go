package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

// A restore of the whole cluster moves the former data aside. It is kept for the way back,
// and removed by itself.

const (
	// keepFormer is for how long.
	keepFormer = 7 * 24 * time.Hour
	// formerSpare is enough room on a disk of any size, and formerFull how much of another may
	// be in use, in percent. Backups on the same disk give way later.
	formerSpare = 12 << 30
	formerFull  = 80
	// formerGone ends the name of what is being removed: nobody takes half of it for a database.
	formerGone = ".gone"
)

// former is data that a restore has moved aside on a node.
type former struct {
	name string
	at   time.Time // of the last restore that has put it there
}

// formerOn lists what is still aside on a node, the oldest first. A way back leaves other
// data in the same place.
func (c course) formerOn(node string) []former {
	var out []former
	for _, t := range c.Turns {
		out = slices.DeleteFunc(out, func(f former) bool { return f.name == t.Aside })
		if t.Node == node && t.Aside != "" && !t.Gone {
			out = append(out, former{t.Aside, t.At})
		}
	}
	return out
}

// decideFormer names the data that goes now, with the reason; "": none does. What is under way
// may need all of it, and so may a node whose living data is not whole: it is lost, or just
// copied anew, to table spaces of which nobody can tell yet whose they are.
func decideFormer(now *journey, all []former, whole bool, free, total uint64, at time.Time) (name, why string) {
	switch {
	case now != nil || len(all) == 0 || !whole:
		return "", ""
	case at.Sub(all[0].at) >= keepFormer:
		return all[0].name, fmt.Sprintf("it was kept for %d days", keepFormer/(24*time.Hour))
	case total > 0 && free < formerSpare && total-min(free, total) >= total/100*formerFull:
		return all[0].name, "the disk needs the room"
	}
	return "", ""
}

// undo is what everybody is shown of the way back; nil: there is none that needs no store.
func (c course) undo() *api.Undo {
	if c.Now != nil || c.Last == nil || c.Last.Undo {
		return nil
	}
	for _, f := range c.formerOn(c.Last.Node) {
		if f.name == c.Last.Aside {
			return &api.Undo{To: c.Last.To, At: f.at, Node: c.Last.Node, Until: f.at.Add(keepFormer)}
		}
	}
	return nil
}

// KeepFormer removes what restores have moved aside on this node, when its time has come.
func (r *Restores) KeepFormer(ctx context.Context) error {
	for node.Each(ctx, dueEvery) {
		if c := r.course.Known(); c != nil && len(c.formerOn(r.n.Config.Name)) > 0 {
			r.n.PartProblem(ctx, api.CodeFormerData, r.removeFormer(ctx))
		} else {
			r.n.PartProblem(ctx, api.CodeFormerData, nil) // there is none any more
		}
	}
	return nil
}

func (r *Restores) removeFormer(ctx context.Context) error {
	parent := filepath.Dir(filepath.Clean(r.n.Config.Postgres.DataDir))
	free, total, err := host.DiskFree(parent)
	if err != nil {
		return err
	}
	due := func(c course) (name, why string) {
		living, err := patroni.InspectDataDir(r.n.Config.Postgres.DataDir)
		return decideFormer(c.Now, c.formerOn(r.n.Config.Name), err == nil && living.State == patroni.DataDirValid, free, total, time.Now())
	}
	if name, _ := due(*r.course.Known()); name == "" {
		return nil
	}
	ctx, end, err := r.begin(ctx, "the removal of what a restore has moved aside")
	if err != nil {
		return nil // later
	}
	defer end()
	c, rev, err := r.course.Fresh(ctx)
	if err != nil {
		return nil // without a quorum nobody knows what is under way
	}
	name, why := due(c)
	if name == "" {
		return nil
	}
	dir := filepath.Join(parent, filepath.Base(name))
	if pids, err := pgtool.Processes(dir); err != nil || len(pids) > 0 {
		return err // somebody looks at it
	}
	there, err := discard(dir, r.n.Config.Postgres.DataDir)
	if err != nil {
		return err
	}
	for i := range c.Turns {
		c.Turns[i].Gone = c.Turns[i].Gone || c.Turns[i].Aside == name
	}
	if there {
		r.n.Event(api.EventRecovery, r.n.Config.Name, api.ActorPgha, "the data that a restore had moved aside was removed, as %s: %s", why, dir)
	}
	return r.put(ctx, c, rev)
}

// discard removes a directory of data with its parts elsewhere, and says whether there was one.
// What the living data has stays. It can be repeated.
func discard(dir, living string) (there bool, err error) {
	gone := dir + formerGone
	if _, err := os.Lstat(gone); errors.Is(err, fs.ErrNotExist) {
		err := fsx.Rename(dir, gone)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		if err := errors.Join(err, fsx.SyncDir(filepath.Dir(dir))); err != nil {
			return false, fmt.Errorf("remove data that was moved aside: %w", err)
		}
	}
	if err := errors.Join(discardParts(gone, filepath.Clean(living)), fsx.RemoveAll(gone)); err != nil {
		return true, fmt.Errorf("remove data that was moved aside: %w", err)
	}
	return true, nil
}

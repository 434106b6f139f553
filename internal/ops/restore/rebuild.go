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

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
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
	Warning   string    `json:"warning,omitempty"`
	Notes     string    `json:"notes,omitempty"` // for the operator, one per line
}

// report prints the warning and the notes.
func (r Rebuilt) report(say func(format string, args ...any)) {
	sayWarning(say, r.Warning)
	for note := range strings.Lines(r.Notes) {
		say("%s", strings.TrimSpace(note))
	}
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
	r.n.Problem(api.CodeDataLayout, err)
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
	if r.host.DatabaseRuns() {
		return out, fmt.Errorf("PostgreSQL still runs on %s", r.n.Config.Name)
	}
	if j.Undo && !j.FromStore {
		out, err = r.resumeFormer(ctx, j)
		return out, explained(err)
	}
	control, err := r.archiveRest(ctx, j)
	switch {
	case err != nil:
	case j.Discard:
		err = r.mayOverwrite(ctx, j, control)
	default:
		out, err = r.completeCopy(ctx, j, control)
	}
	return out, explained(err)
}

// cleanShutdown is the state in pg_control after which all commits are in complete WAL files.
const cleanShutdown = "shut down"

// archiveRest archives the WAL that the stopped primary has left, so that its last state can be restored.
func (r *Restores) archiveRest(ctx context.Context, j journey) (control pgtool.Control, err error) {
	if control, err = r.control(ctx); err != nil {
		return control, err
	}
	if j.Target == (Target{}) && control.State != cleanShutdown {
		return control, cluster.Refusal(cluster.CodeConflict,
			"PostgreSQL on %s did not shut down cleanly, so its last commits are not archived: repeat the command", j.Node)
	}
	e, err := r.engine()
	if err != nil {
		return control, err
	}
	return control, pushWaiting(ctx, e, r.n.Config.Postgres.DataDir)
}

// resumeFormer makes the data that a restore moved aside ready to serve again.
func (r *Restores) resumeFormer(ctx context.Context, j journey) (Rebuilt, error) {
	p := r.rebuilding()
	p.Dir, p.former, p.taken, p.external = "", r.asidePath(j), r.takenBy(ctx), r.externalOf(j)
	if m, ok, err := marked(p.data(), j.ID); err != nil || ok {
		return m.Rebuilt, err
	}
	command := "/bin/false"
	if r.host.Engine() != nil { // the data has all its WAL, so a failing repository does not block the undo
		command = pgbackrest.GetCommand(r.n.Paths.BackupConf(), p.former)
	}
	out, err := p.resume(ctx, command, r.hears())
	if err != nil {
		return out, err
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

// completeCopy finishes the copy of [PrepareTask] after the primary has stopped, or restores one if there is none.
func (r *Restores) completeCopy(ctx context.Context, j journey, control pgtool.Control) (out Rebuilt, err error) {
	t, ready := j.Target.target(), r.takePrepared(j.ID)
	rec := r.newCopy(ctx, recoveryPlan{to: t})
	// A promotion during the copy may have taken the same timeline number.
	if m, ok, err := marked(rec.data(), j.ID); err != nil || ok && m.Timeline > rec.taken {
		return m.Rebuilt, err
	}
	defer func() {
		if err == nil {
			err = rec.mark(j.ID, out)
		}
		if err != nil {
			err = errors.Join(err, rec.Clear(context.WithoutCancel(ctx)))
		}
	}()
	if c := ready.unfinished; c != nil && c.timeline == control.Timeline {
		if c.walEnd, err = archivedEnd(control); err != nil {
			return out, err
		}
		out, err = rec.continueDurable(ctx, *c, nil)
		out.Warning = joinWarnings(ready.warning, out.Warning)
		return out, err
	}
	if err := rec.Clear(ctx); err != nil {
		return out, err
	}
	plan, err := r.reachApart(ctx, t)
	if err == nil {
		err = decideComplete(plan, control)
	}
	if err != nil {
		return out, err
	}
	rec = r.newCopy(ctx, plan)
	return rec.restoreDurable(ctx, plan)
}

// archivedEnd is where the archived WAL of a cleanly stopped primary ends: its shutdown checkpoint is in a new file.
func archivedEnd(control pgtool.Control) (uint64, error) {
	checkpoint, err := pgbackrest.ParseLSN(control.Checkpoint)
	return checkpoint / control.SegmentSize * control.SegmentSize, err
}

// decideComplete refuses a restore to the latest state if the repository lacks the stopped primary's last WAL file.
func decideComplete(plan recoveryPlan, control pgtool.Control) error {
	end, err := archivedEnd(control)
	if c := plan.first(); plan.to == (target{}) && (c.timeline != control.Timeline || c.walEnd+2*control.SegmentSize < end) {
		return errNotArchived(errors.New("the repository lacks the last WAL file"))
	}
	return err
}

// newCopy is the recovery into a new directory that will replace this node's data.
func (r *Restores) newCopy(ctx context.Context, plan recoveryPlan) *recovery {
	p := r.rebuilding()
	p.taken, p.external = r.takenBy(ctx), r.externalOf(journey{Target: plan.to.asked()})
	return p.replacing(filepath.Clean(r.n.Config.Postgres.DataDir), plan, r.hears())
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

// replacing is a recovery whose result will replace the data directory live. Tablespaces and WAL stay on their disks.
func (p Place) replacing(live string, plan recoveryPlan, tell hears) *recovery {
	r := &recovery{Place: p, durable: true, besideLive: true, strict: true, tell: tell}
	r.layout = func(ctx context.Context, c candidate, from *pgbackrest.Restore) error {
		parts, err := c.parts(ctx, plan.engine, live)
		if err != nil {
			return err
		}
		for _, part := range parts {
			r.outside = append(r.outside, part.making())
			part.putIn(from, part.making())
		}
		return r.recreate(ctx, r.Dir, r.data())
	}
	return r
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
	if err := p.holdUnlogged(); err != nil {
		return out, err
	}
	if err := fsx.WriteFile(filepath.Join(p.data(), "recovery.signal"), nil, 0o600, p.UID, p.GID); err != nil {
		return out, err
	}
	control, err := p.tools().ReadControl(ctx, p.data())
	if err != nil {
		return out, err
	}
	r := recovery{Place: p, durable: true, tell: tell}
	with := map[string]string{"restore_command": restoreCommand, "recovery_target_timeline": "current"}
	return r.continueDurable(ctx, candidate{history: history{timeline: control.Timeline}}, with)
}

// end ends whatever runs there, and leaves the data.
func (p Place) end(ctx context.Context) error {
	if err := pgtool.KillAllIn(ctx, p.data()); err != nil {
		return err
	}
	if err := fsx.RemoveAll(p.Run); err != nil {
		return fmt.Errorf("remove the scratch server's directory: %w", err)
	}
	return nil
}

package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgtool"
)

// KeyCourse is where the restores of the whole cluster stand, below its own prefix.
const KeyCourse = "restores"

// Read takes what the cluster knows of its restores, in each round of the daemon.
func (r *Restores) Read(ctx context.Context, store *cluster.Reader, w *node.World) error {
	c, err := r.course.Read(ctx, store)
	if err != nil {
		return err
	}
	w.Restoring, w.Restored, w.Undo = c.shown(), time.Time{}, c.undo()
	if u := w.Undo; u != nil && !slices.ContainsFunc(w.Members, func(m cluster.Member) bool { return m.Name == u.Node }) {
		w.Undo = nil // the former data is gone with its node
	}
	if n := len(c.Turns); n > 0 {
		w.Restored = c.Turns[n-1].At
	}
	return nil
}

// put stores a course as [ops.Course.Put] does, and goes by it from then on.
func (r *Restores) put(ctx context.Context, c course, rev int64, with ...clientv3.Op) error {
	c.Turns = c.Turns[max(0, len(c.Turns)-maxTurns):]
	err := r.course.Put(ctx, c, rev, nil, with...)
	if err == nil {
		r.course.Knows(c)
		r.n.Wake()
	}
	return err
}

// Follow keeps this node's PostgreSQL stopped while the cluster is on its way to another
// state, in each round of the daemon, before Patroni is started.
func (r *Restores) Follow(ctx context.Context) error {
	c := r.course.Known()
	if c == nil {
		return nil // Patroni waits for etcd too
	}
	held := r.downtime.Held()
	may := decideRuns(c.Now, r.n.Config.Name)
	if may != held && (may || !r.host.DatabaseRuns()) {
		if c.Now == nil {
			r.tidy()
		}
		return nil
	}
	// What was read may be from before the last step, and must not stop what serves.
	now, _, err := r.course.Fresh(ctx)
	if err != nil {
		if !may && !r.host.DatabaseRuns() {
			r.hold()
		}
		return fmt.Errorf("it is not known how far the restore of the cluster is: %w", err)
	}
	if decideRuns(now.Now, r.n.Config.Name) {
		r.downtime.Release()
		return nil
	}
	r.hold()
	if r.host.DatabaseRuns() { // it was away when the others stopped
		r.downtime.StopInBackground(r.life, func(err error) {
			if err != nil {
				r.n.Log.Warn("PostgreSQL has to stop for a restore of the cluster", "err", err)
			}
		})
	}
	return nil
}

// tidy removes what a journey has left that was taken back, once after each and after a
// start.
func (r *Restores) tidy() {
	r.mu.Lock()
	tidied, travelled := r.tidied || time.Now().Before(r.prepared.until), r.travelled
	r.mu.Unlock()
	if tidied {
		return
	}
	ctx, end, err := r.begin(r.life, "the removal of what a restore has left")
	if err != nil {
		return // later
	}
	go func() {
		defer end()
		c, _, err := r.course.Fresh(ctx)
		if err != nil || c.Now != nil {
			return
		}
		// A way back that was cut off may still recover there. After a mere start of the
		// daemon it is somebody who looks at that data.
		if last := c.Last; travelled && last != nil {
			err = pgtool.KillAllIn(ctx, r.asidePath(*last))
		}
		if err = errors.Join(err, r.rebuilding().Clear(ctx)); err != nil {
			r.n.Log.Warn("what a restore has left is still there", "err", err)
			return
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.tidied, r.travelled, r.prepared = true, false, prepared{}
	}()
}

// hold keeps Patroni from starting.
func (r *Restores) hold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tidied, r.travelled = false, true
	r.downtime.Hold(true)
}

// waits says for what Patroni waits.
func (r *Restores) waits() string {
	c := r.course.Known()
	if c == nil || c.Now == nil {
		return "waiting for the end of a restore"
	}
	return fmt.Sprintf("%s is under way: nobody is let in until the database was looked at", c.Now)
}

// halt stops this node's PostgreSQL, and keeps it stopped.
func (r *Restores) halt(ctx context.Context) error {
	r.downtime.Stopping.Lock()
	defer r.downtime.Stopping.Unlock()
	r.hold()
	return r.downtime.StopLocked(ctx, r.n.Config.Name)
}

// Halted is a node whose PostgreSQL was stopped.
type Halted struct {
	At       time.Time `json:"at"`
	Timeline uint32    `json:"timeline"`
	Segment  uint64    `json:"segment,omitempty"` // the size of its WAL files
	Clean    bool      `json:"clean,omitempty"`
}

// haltFor stops this node's PostgreSQL if the cluster's way asks for it. A question that
// comes late must not stop one that serves.
func (r *Restores) haltFor(ctx context.Context, _ node.None) (out Halted, err error) {
	c, _, err := r.course.Await(ctx)
	if err != nil {
		return out, err
	}
	if decideRuns(c.Now, r.n.Config.Name) {
		return out, cluster.Refusal(cluster.CodeConflict, "no restore asks for the end of PostgreSQL on %s", r.n.Config.Name)
	}
	// Whoever has asked may go away: it ends all the same.
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), ops.HaltTimeout)
	defer cancel()
	if err := r.halt(stop); err != nil {
		return out, err
	}
	if c.Now.Node != r.n.Config.Name { // its data may be a copy that is not whole
		return out, nil
	}
	control, err := r.control(ctx)
	out = Halted{time.Now().UTC(), control.Timeline, control.SegmentSize, control.State == cleanShutdown}
	return out, err
}

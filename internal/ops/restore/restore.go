package restore

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/pg/pgtool"
)

// again is the pause after what an earlier daemon has left could not be removed.
const again = time.Minute

// Host is what only the daemon of this node can say or do. All of it is asked for on data
// nodes alone.
type Host struct {
	ops.LocalPostgres
	Holds *programs.Holds
	// Engine reads the store; nil while backups are off.
	Engine func() Engine
	// Former reads the repositories that receive no WAL any more, the newest first.
	Former func() []Engine
	// Owns says whether clients write to this node.
	Owns func() bool
}

// Restores makes scratch servers on this node, and has others make them.
type Restores struct {
	n    *node.Node
	host Host

	life context.Context // that of the daemon
	end  context.CancelFunc
	work sync.WaitGroup // what is under way

	mu     sync.Mutex
	busy   string // what is under way; "": nothing
	done   Progress
	beside *past // nil: there is none

	// Of the whole cluster's way to another state.
	downtime ops.Downtime
	course   *ops.Course[course]
	tidied   bool // nothing is left of a journey that was taken back
	// travelled says that this daemon has seen one.
	travelled bool
	prepared  prepared
}

// past is the server beside the living one.
type past struct {
	*scratch
	told api.Beside
}

// Progress is how far what a node restores is.
type Progress struct {
	Copied   float64 `json:"copied,omitempty"`   // from 0 to 1
	Replayed string  `json:"replayed,omitempty"` // the last WAL file
}

// New knows the scratch servers of a node. Until [Restores.Run] has removed what an earlier
// daemon has left, it makes none.
func New(n *node.Node, host Host) *Restores {
	r := &Restores{n: n, host: host, course: ops.NewCourse[course](n, KeyCourse, "the restore"), busy: "the removal of what an earlier pgha has left"}
	r.downtime = ops.Downtime{Postgres: host.LocalPostgres, Holds: host.Holds, Reason: r.waits}
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Operations are all that can be asked for.
func (r *Restores) Operations() []ops.Spec {
	return []ops.Spec{
		ops.Implement(api.OpRestoreBeside, ops.DataNode, r.planBeside, r.showBeside),
		ops.Implement(api.OpRestoreDrop, ops.DataNode, planDrop, dropBeside),
		checkOperation,
		ops.Implement(api.OpRestore, ops.DataNode|ops.Lock|ops.ReplicaOutage, r.planWhole, r.restoreWhole),
		ops.Implement(api.OpBackupPoint, ops.DataNode, planPoint, makePoint),
	}
}

// place is where one of the scratch servers of this host is.
func (r *Restores) place(name string) Place {
	user := r.host.DatabaseUser()
	return Place{
		// The parent is where the data of a node that is copied anew is moved aside, too.
		Dir: filepath.Clean(r.n.Config.Postgres.DataDir) + "." + name, Run: filepath.Join(r.n.Paths.Run, name), BinDir: r.n.Config.Postgres.BinDir,
		UID: int(user.UID), GID: int(user.GID), Command: r.host.DatabaseCommand, Settings: r.n.World().Settings.Postgres,
	}
}

// The names of the places.
const (
	besideName = "beside"
	checkName  = "check"
)

// Run removes what an earlier daemon has left, and at the end what this one has made.
func (r *Restores) Run(ctx context.Context) error {
	clear := func(ctx context.Context) error {
		return errors.Join(r.place(besideName).Clear(ctx), r.place(checkName).Clear(ctx))
	}
	for {
		err := clear(ctx)
		r.n.PartProblem(ctx, api.CodeScratchServers, err)
		if err == nil || !node.Sleep(ctx, again) {
			break
		}
	}
	r.mu.Lock()
	r.busy = ""
	r.mu.Unlock()
	<-ctx.Done()
	r.mu.Lock()
	r.end() // nothing begins any more
	r.mu.Unlock()
	r.work.Wait()
	late, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*pgtool.KillGrace)
	defer cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.beside != nil {
		r.beside.end()
	}
	if err := clear(late); err != nil {
		r.n.Log.Warn("a scratch server is left to the next pgha", "err", err)
	}
	return nil
}

// begin lets one thing at a time copy a backup here. Its context ends with the daemon, too.
func (r *Restores) begin(ctx context.Context, what string) (context.Context, func(), error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.life.Err() != nil:
		return nil, nil, cluster.Refusal(cluster.CodeUnavailable, "the pgha of %s stops", r.n.Config.Name)
	case r.busy != "":
		return nil, nil, cluster.Refusal(cluster.CodeConflict, "%s has to wait on %s: %s is under way", what, r.n.Config.Name, r.busy)
	}
	r.busy, r.done = what, Progress{}
	r.work.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(r.life, func() { cancel(errors.New("the pgha of this node stops")) })
	return ctx, func() {
		stop()
		cancel(nil)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.busy, r.done = "", Progress{}
		r.work.Done()
	}, nil
}

// hears notes how far a scratch server is, for those who wait for it.
func (r *Restores) hears() hears {
	note := func(change func(*Progress)) {
		r.mu.Lock()
		defer r.mu.Unlock()
		change(&r.done)
	}
	return hears{
		copied:   func(done float64) { note(func(p *Progress) { p.Copied, p.Replayed = done, "" }) },
		replayed: func(file string) { note(func(p *Progress) { p.Copied, p.Replayed = 1, file }) },
	}
}

// engine is what reads the store from this host.
func (r *Restores) engine() (Engine, error) {
	if e := r.host.Engine(); e != nil {
		return e, nil
	}
	return nil, cluster.Refusal(cluster.CodeConflict, "backups are off on %s", r.n.Config.Name)
}

// segment is the size of the database's WAL files.
func (r *Restores) segment(ctx context.Context) (uint64, error) {
	if c := r.course.Known(); c != nil && c.Now != nil && c.Now.Segment > 0 {
		return c.Now.Segment, nil // the data may just be overwritten
	}
	control, err := r.control(ctx)
	return control.SegmentSize, err
}

// control reads pg_control of this node's data directory.
func (r *Restores) control(ctx context.Context) (pgtool.Control, error) {
	return r.place(besideName).tools().ReadControl(ctx, r.n.Config.Postgres.DataDir)
}

// free is what the disk of the living database has room for.
func (r *Restores) free() (int64, error) {
	free, _, err := host.DiskFree(filepath.Dir(r.n.Config.Postgres.DataDir))
	return int64(free), err
}

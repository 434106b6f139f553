package restore

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/cluster"
	"pgha/internal/host"
	"pgha/node"
	"pgha/node/ops"
	"pgha/pgbackrest"
	"pgha/supervisor"
)

// again is the pause after what an earlier daemon has left could not be removed.
const again = time.Minute

// Host is what only the daemon of this node can say or do. All of it is asked for on data
// nodes alone.
type Host struct {
	// Engine reads the store; nil while backups are off.
	Engine func() Engine
	// User is PostgreSQL's.
	User func() supervisor.User
	// Command is a program that runs as that user.
	Command func(ctx context.Context, path string, args ...string) *exec.Cmd
	// Owns says whether clients write to this node.
	Owns func() bool
	// Hold keeps Patroni from starting until release is called; why says for what it waits.
	Hold func(why func() string) (release func())
	// Stop stops Patroni and PostgreSQL, and Runs says whether one of them runs.
	Stop func(context.Context) error
	Runs func() bool
	// Movable says why the data of this node cannot be moved aside, or nil.
	Movable func() error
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
	halting sync.Mutex // held while PostgreSQL is stopped for it
	course  *ops.Course[course]
	release func() // lets Patroni start; nil: it may
	tidied  bool   // nothing is left of a journey that was taken back
	// travelled says that this daemon has seen one.
	travelled bool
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
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Operations are all that can be asked for.
func (r *Restores) Operations() []ops.Spec {
	return []ops.Spec{
		ops.Operation[api.BesideRequest, api.Beside]{Name: "restore-beside", Needs: ops.DataNode, Plan: r.planBeside, Run: r.showBeside}.Spec(),
		ops.Operation[node.None, []api.Beside]{Name: "restore-drop", Needs: ops.DataNode, Plan: planDrop, Run: dropBeside}.Spec(),
		checkOperation.Spec(),
		ops.Operation[api.RestoreRequest, api.Restored]{Name: "restore", Needs: ops.DataNode | ops.Lock | ops.ReplicaOutage, Plan: r.planWhole, Run: r.restoreWhole}.Spec(),
		ops.Operation[api.PointRequest, api.Point]{Name: "backup-point", Needs: ops.DataNode, Plan: planPoint, Run: makePoint}.Spec(),
	}
}

// place is where one of the scratch servers of this host is.
func (r *Restores) place(name string) Place {
	user := r.host.User()
	return Place{
		// The parent is where the data of a node that is copied anew is moved aside, too.
		Dir: filepath.Clean(r.n.Config.Postgres.DataDir) + "." + name, Run: filepath.Join(r.n.Paths.Run, name), BinDir: r.n.Config.Postgres.BinDir,
		UID: int(user.UID), GID: int(user.GID), Command: r.host.Command, Settings: r.n.World().Settings.Postgres,
	}
}

// The names of the places.
const (
	besideName = "beside"
	checkName  = "check"
)

// partScratch is the removal of scratch servers, as status names it.
const partScratch = "scratch servers"

// Run removes what an earlier daemon has left, and at the end what this one has made.
func (r *Restores) Run(ctx context.Context) error {
	clear := func(ctx context.Context) error {
		return errors.Join(r.place(besideName).Clear(ctx), r.place(checkName).Clear(ctx))
	}
	for {
		err := clear(ctx)
		r.n.PartProblem(ctx, partScratch, err)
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
	late, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*endGrace)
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
		copied:   func(done float64) { note(func(p *Progress) { p.Copied = done }) },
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

// way is how a target can be reached from this host.
type way struct {
	repo     int
	backups  []pgbackrest.Backup // to begin with, the best first
	timeline uint32              // to follow; 0: the newest
	forks    map[uint32]pgbackrest.Fork
}

// follows is the timeline to which a way keeps that begins with a backup.
func (w way) follows(begin pgbackrest.Backup) uint32 {
	if w.timeline != 0 {
		return w.timeline
	}
	newest := begin.To.Timeline
	for _, t := range slices.Sorted(maps.Keys(w.forks)) {
		// A forced promotion skips timeline numbers.
		fork := w.forks[t]
		if t == newest+1 || t > newest && fork.Parent >= begin.To.Timeline && fork.Parent <= newest && fork.At >= begin.End {
			newest = t
		}
	}
	return newest
}

// find looks for the way to a target in all repositories that this host reads.
func (r *Restores) find(ctx context.Context, e Engine, t target) (way, error) {
	info, err := e.Info(ctx)
	if err != nil {
		return way{}, err
	}
	at := t.at
	if t.point != "" {
		at = r.pointed(ctx, t.point)
	}
	timeline := t.timeline
	if c := r.course.Known(); timeline == 0 && c != nil {
		timeline = decideTimeline(c.Turns, at)
	}
	var former []pgbackrest.Backup
	info.Backups, former = ofMajor(info.Backups, r.n.Config.PGMajor())
	_, why := decideBegin(t, kept{})
	for i, repo := range info.Repos {
		k := kept{}
		for _, b := range info.Backups {
			if b.Repo == repo.Number {
				k.backups = append(k.backups, b)
			}
		}
		err := repo.Problem
		if err == nil {
			k, err = r.along(ctx, e, repo.Number, k.backups, timeline, at)
		}
		var begin []pgbackrest.Backup
		if err == nil {
			begin, err = decideBegin(t, k.until(at))
		}
		if err == nil {
			return way{repo.Number, begin, timeline, k.forks}, nil
		}
		if i == 0 {
			why = err
		}
	}
	if err := decideFormerMajor(former, at, r.n.Paths.BackupConf()); err != nil {
		return way{}, err
	}
	return way{}, why
}

// majorOf is the version of PostgreSQL that a backup is of; 0: nobody knows.
func majorOf(b pgbackrest.Backup) int {
	version, _, _ := strings.Cut(b.Archive, "-")
	major, _ := strconv.Atoi(version) // 0 where it does not say
	return major
}

// ofMajor parts the backups that this version can read from the others.
func ofMajor(all []pgbackrest.Backup, major int) (own, other []pgbackrest.Backup) {
	for _, b := range all {
		if of := majorOf(b); of == 0 || major == 0 || of == major {
			own = append(own, b)
		} else {
			other = append(other, b)
		}
	}
	return own, other
}

// decideFormerMajor says what it takes to go back to a time at which the cluster ran another
// major version; nil where no backup of one gets there.
func decideFormerMajor(former []pgbackrest.Backup, at time.Time, config string) error {
	for _, b := range slices.Backward(former) {
		if !at.IsZero() && !at.Before(whole(b)) {
			return cluster.Refusal(cluster.CodeConflict, "the cluster ran PostgreSQL %d then, whose data this version cannot read. On a host with postgresql-%d, as postgres, into an empty directory DIR: pgbackrest --config=%s --stanza=%s --repo=%d --set=%s --pg1-path=DIR --archive-mode=off --type=time --target='%s' restore",
				majorOf(b), majorOf(b), config, pgbackrest.Stanza, b.Repo, b.Label, at.UTC().Format("2006-01-02 15:04:05+00"))
		}
	}
	return nil
}

// decideArchive names the archive that leads to a time; zero: to the newest state. There is another
// one from each change of the major version on, also from the way back on. ended says that the
// cluster has left it since; changed is when it last did.
func decideArchive(backups []pgbackrest.Backup, at, changed time.Time) (archive string, ended bool) {
	last := backups[len(backups)-1]
	begin := last
	if !at.IsZero() {
		begin = backups[0]
		for _, b := range backups {
			if !at.Before(whole(b)) {
				begin = b
			}
		}
	}
	return begin.Archive, begin.Archive != last.Archive || changed.After(last.Stop)
}

// beyond is what follows the newest WAL of an archive that was left: nobody gets from there to what
// was written later.
func beyond(stored pgbackrest.Archive) (g pgbackrest.Gap) {
	for s, at := range stored.Segments {
		if at.After(g.After) {
			g = pgbackrest.Gap{First: s, Last: s, After: at}
		}
	}
	g.Last.Log = math.MaxUint32
	return g
}

// along is what a repository has on the way to a timeline, 0 for the newest, and a time: the
// backups there, and the WAL that is missing.
func (r *Restores) along(ctx context.Context, e Engine, repo int, backups []pgbackrest.Backup, timeline uint32, at time.Time) (k kept, err error) {
	if len(backups) == 0 {
		return k, nil
	}
	archive, ended := decideArchive(backups, at, r.n.World().MajorChanged)
	stored, err := e.Archive(ctx, repo, archive)
	if err != nil {
		return k, err
	}
	size, err := r.segment(ctx)
	if err != nil {
		return k, err
	}
	same := slices.DeleteFunc(slices.Clone(backups), func(b pgbackrest.Backup) bool { return b.Archive != archive })
	k.forks = stored.Forks
	path := stored.PathTo(cmp.Or(timeline, stored.Newest(same)))
	k.backups = path.Backups(same)
	for _, g := range pgbackrest.Gaps(stored, same, size) {
		if g.History && timeline == 0 || len(path.Gaps([]pgbackrest.Gap{g}, size)) > 0 {
			k.gaps = append(k.gaps, g)
		}
	}
	if ended {
		k.gaps = append(k.gaps, beyond(stored))
	}
	return k, nil
}

// segment is the size of the database's WAL files.
func (r *Restores) segment(ctx context.Context) (uint64, error) {
	if c := r.course.Known(); c != nil && c.Now != nil && c.Now.Segment > 0 {
		return c.Now.Segment, nil // the data may just be overwritten
	}
	control, err := r.place(besideName).run(ctx, "pg_controldata", "-D", r.n.Config.Postgres.DataDir)
	if err != nil {
		return 0, err
	}
	return segmentSize(control)
}

// free is what the disk of the living database has room for.
func (r *Restores) free() (int64, error) {
	free, _, err := host.DiskFree(filepath.Dir(r.n.Config.Postgres.DataDir))
	return int64(free), err
}

package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

// Without a store two data nodes hold copies on their own disks. The primary brings its WAL
// to both, and each makes its own backups. The numbers of the repositories mean the same
// everywhere.

const (
	// copies is how many data nodes hold them.
	copies = 2
	// silentFor is how long a node may be silent before PostgreSQL no longer brings its WAL
	// there: while one copy is missing, all of it waits.
	silentFor = time.Minute
	// stuckAfter is longer than PostgreSQL waits after three tries that have failed.
	stuckAfter = 2 * time.Minute
	// stuckFor is for how long a node is left out that answers and takes no WAL.
	stuckFor = 10 * time.Minute
	// diskSpare is enough room for a database on a disk of any size.
	diskSpare = 10 << 30
)

// ownDisk is the directory of the repository on a node's own disk.
func ownDisk(n *node.Node) string { return filepath.Join(n.Paths.Backup(), "repo") }

// decideDisks names the nodes that hold copies: those that did, and others for who has left.
func decideDisks(before [copies]string, data []string) [copies]string {
	others := slices.DeleteFunc(slices.Clone(data), func(name string) bool { return slices.Contains(before[:], name) })
	slices.Sort(others)
	for i, name := range before {
		switch {
		case len(data) == 0, slices.Contains(data, name): // without any, the roster is not known
		case len(others) > 0:
			before[i], others = others[0], others[1:]
		default:
			before[i] = ""
		}
	}
	return before
}

// ownDisks are the repositories on the disks of the nodes for which holds is true.
func ownDisks(n *node.Node, disks [copies]string, keep int, holds func(name string) bool) (out []pgbackrest.Repo) {
	for i, name := range disks {
		if name == "" || !holds(name) {
			continue
		}
		r := pgbackrest.Repo{
			Number: i + 1, Host: name, Store: pgbackrest.Store{Kind: pgbackrest.Directory, Path: ownDisk(n)}, ID: n.State.ClusterID, KeepDays: keep,
		}
		if name == n.Config.Name {
			r.Host = ""
		}
		out = append(out, r)
	}
	return out
}

// disk is what is known of a node that holds copies.
type disk struct {
	self        bool
	ready       bool          // a repository was prepared there
	silent      time.Duration // since its last answer
	free, total uint64        // of its disk; 0: unknown
}

// decideHolds says whether WAL is brought to a disk. On another node it must not fill that
// of the database.
func decideHolds(d disk) bool {
	if d.self {
		return true // with one that is full, nothing is brought anywhere: see KeepRoom
	}
	return d.ready && d.silent < silentFor && !crowded(d.free, d.total)
}

// crowded says whether a disk has to be left to the database: less than 15 % of it are free,
// and less than diskSpare.
func crowded(free, total uint64) bool {
	return total > 0 && free < diskSpare && total-min(free, total) >= total/100*diskFull
}

// way is how to get by with a disk that copies share with the database.
type way string

// The ways.
const (
	goOn       way = ""
	dropOldest way = "the oldest full backup gives way"
	giveUp     way = "WAL is given up"
)

// decideOwnDisk says what to do about this node's own disk. fulls are the full backups on it.
func decideOwnDisk(free, total uint64, fulls int) way {
	switch {
	case !crowded(free, total):
		return goOn
	case fulls > 1:
		return dropOldest
	}
	return giveUp
}

// inDoubt is the way where pgBackRest has failed. It does so while it makes a backup, which
// fills the disk, and is asked again in a moment, as long as there is one.
func inDoubt(free, total uint64) way {
	if free < diskSpare/4 && total-min(free, total) >= total/100*diskLast {
		return giveUp
	}
	return goOn
}

// makeRoom has the oldest full backup on this node's own disk give way to the database, and
// says whether that was not enough. There is to be room times over.
func (b *Backups) makeRoom(ctx context.Context, times uint64) way {
	free, total, err := host.DiskFree(ownDisk(b.n))
	if free /= times; err != nil || !crowded(free, total) {
		return goOn
	}
	engine, repo := b.host.Engine()
	if engine == nil {
		return goOn
	}
	info, err := read(ctx, engine, repo)
	if err != nil {
		return inDoubt(free, total)
	}
	label := decideExpendable(info.Backups)
	fulls := slices.DeleteFunc(info.Backups, func(made pgbackrest.Backup) bool { return !made.Full })
	todo := decideOwnDisk(free, total, len(fulls))
	if todo != dropOldest {
		return todo
	}
	label = cmp.Or(label, fulls[0].Label) // the running database matters more than a protected backup
	if err := engine.Remove(ctx, repo, label); err != nil {
		b.n.Log.Warn("the disk is nearly full, and the oldest backup on it cannot be removed", "err", err)
		return inDoubt(free, total)
	}
	b.n.Event(api.EventFault, b.n.Config.Name, api.ActorPgha, "the disk is nearly full: the oldest full backup on it was removed (%s)", label)
	return todo
}

// readiness remembers whose disks have no repository for sure.
type readiness struct {
	mu    sync.Mutex
	lacks map[string]time.Time // from when on one may be prepared

	stored string    // the WAL file that was archived last, for tend alone
	moved  time.Time // when that was another one, or nothing waited
}

// of says whether a node's disk may have one, by what this daemon has seen.
func (r *readiness) of(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, lacks := r.lacks[name]
	return !lacks
}

func (r *readiness) yes(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.lacks, name)
}

// no says that a node's disk has none, and from when on it may get one.
func (r *readiness) no(name string, until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lacks == nil {
		r.lacks = map[string]time.Time{}
	}
	r.lacks[name] = until
}

func (r *readiness) may(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().After(r.lacks[name])
}

// stuck says whether WAL has waited for stuckAfter without any of it being archived.
func (r *readiness) stuck(a *api.ArchiveReport, now time.Time) bool {
	if a == nil || a.Waiting == 0 || a.Last != r.stored || r.moved.IsZero() {
		r.moved = now
	}
	if a != nil {
		r.stored = a.Last
	}
	return now.Sub(r.moved) >= stuckAfter
}

// disk looks at a node that holds copies.
func (b *Backups) disk(name string) disk {
	if name == b.n.Config.Name {
		return disk{self: true}
	}
	last := b.n.Peers.Last(name)
	heard := last.At
	if heard.Before(b.began) {
		heard = b.began // it has its time to answer
	}
	return disk{ready: b.ready.of(name), silent: time.Since(heard), free: last.Postgres.DiskFree, total: last.Postgres.DiskTotal}
}

// holds says whether WAL is brought to a node's disk now.
func (b *Backups) holds(name string) bool { return decideHolds(b.disk(name)) }

// onDisks says whether the nodes' own disks hold the copies.
func (v stored) onDisks() bool { return v.Settings.Store == "" && v.Disks != [copies]string{} }

// numberOf is that of the repository on a node's disk; 0: it has none.
func (v stored) numberOf(name string) int { return slices.Index(v.Disks[:], name) + 1 }

// Tend keeps two data nodes in charge of copies, on the node that owns the gate. It goes on
// while a backup is made, which may take days.
func (b *Backups) Tend(ctx context.Context, owns func() bool) error {
	for node.Each(ctx, keepEvery) {
		var err error
		if v, rev := b.stored.get(); v.On && !v.Paused && v.onDisks() && owns() {
			err = refused(b.tend(ctx, v, rev))
		}
		b.n.PartProblem(ctx, api.CodeBackupCopies, err)
	}
	return nil
}

// tend is one look of [Backups.Tend]: a node that was away, or is new, gets a repository, and
// the WAL that it lacks.
func (b *Backups) tend(ctx context.Context, v stored, rev int64) error {
	if next := decideDisks(v.Disks, b.n.DataNodes()); next != v.Disks {
		for i, name := range next {
			if name != v.Disks[i] {
				b.ready.no(name, time.Time{})
			}
		}
		v.Disks = next
		return b.put(ctx, v, rev)
	}
	waiting, err := Waiting(b.n.Config.Postgres.DataDir)
	if slices.ContainsFunc(v.holders(), func(name string) bool { return b.disk(name).silent >= 2*keepEvery }) {
		b.ready.moved = time.Time{} // WAL waits for who is away; PostgreSQL's next try may be a minute later
	}
	stuck := b.ready.stuck(waiting, time.Now())
	errs := []error{err}
	for _, name := range v.Disks {
		d := b.disk(name)
		switch {
		case name == "":
		case d.self && !b.begun():
			errs = append(errs, b.prepare(ctx, v, name)) // who switched them on was cut short
		case d.self:
		case stuck && d.ready && d.silent < 2*keepEvery: // its pgBackRest may be of another version, or its disk broken
			again := time.Now().Add(stuckFor)
			if w := b.n.World().Backups; w == nil || w.LastFull == nil {
				again = time.Time{} // who switched backups on was cut short, and has prepared nothing there
			}
			b.ready.no(name, again)
			b.ready.moved = time.Now()
		case d.silent >= silentFor:
			if d.ready {
				b.n.Event(api.EventFault, name, api.ActorPgha, "the backups are on the other disk alone, as %s does not answer", name)
			}
			b.ready.no(name, time.Time{}) // nobody knows what is there when it comes back
		case !d.ready && d.silent < 2*keepEvery && b.ready.may(name):
			errs = append(errs, b.refill(ctx, v, name))
		case !d.ready && d.silent < 2*keepEvery:
			errs = append(errs, fmt.Errorf("%s answers and takes no WAL, so the backups are on the other disk alone: see pgha logs postgres, and whether both nodes have the same version of pgbackrest", name))
		}
	}
	return errors.Join(errs...)
}

// begun says whether this node's disk has a repository.
func (b *Backups) begun() bool {
	_, err := os.Stat(filepath.Join(ownDisk(b.n), b.n.State.ClusterID, "archive", pgbackrest.Stanza, "archive.info"))
	return !errors.Is(err, fs.ErrNotExist)
}

// prepare makes the repository on a node's disk, if there is none.
func (b *Backups) prepare(ctx context.Context, v stored, name string) error {
	b.preparing.Lock() // who switches them on does so, too
	defer b.preparing.Unlock()
	file := b.n.Paths.BackupConf() + ".prepare"
	r, err := b.only(file, v, v.numberOf(name))
	if err == nil {
		err = errors.Join(b.create(ctx, r), os.Remove(file))
	}
	if err != nil {
		return fmt.Errorf("prepare the disk of %s for backups: %w", name, err)
	}
	b.ready.yes(name)
	return nil
}

// create makes a repository for the database that runs. One that is there may be of the database
// before an upgrade to another major version, as while backups were off, or this store was away.
// It then takes the WAL of both.
func (b *Backups) create(ctx context.Context, r pgbackrest.Runner) error {
	err := r.Create(ctx)
	var e *pgbackrest.Error
	if !errors.As(err, &e) || !strings.Contains(e.Said, "do not match") {
		return err
	}
	if info, unread := r.Info(ctx); unread != nil || !decideOurs(info.Backups, b.n.World().MajorChanged) {
		return err
	}
	return r.Upgrade(ctx)
}

// decideOurs says whether a repository of another database is of one that this cluster had
// before. It is at the cluster's own path. changed is when the cluster last got another database;
// zero: never. What was copied since is somebody else's, as a clone of the cluster has the same path.
func decideOurs(backups []pgbackrest.Backup, changed time.Time) bool {
	return !changed.IsZero() && !slices.ContainsFunc(backups, func(made pgbackrest.Backup) bool { return made.Start.After(changed) })
}

// TakeOver has the store take the WAL and the backups of the database that runs now, as after an
// upgrade to another major version. Those of the one before stay. It can be repeated.
func (b *Backups) TakeOver(ctx context.Context) error {
	if v, _ := b.stored.get(); !v.On {
		return nil
	}
	b.preparing.Lock()
	defer b.preparing.Unlock()
	if err := b.runner(b.n.Paths.BackupConf()).Upgrade(ctx); err != nil {
		return fmt.Errorf("have the store take another database: %w", refused(err))
	}
	return nil
}

// prepareWithin is how long another node may take to hear that backups are on.
const prepareWithin = 20 * time.Second

// prepareAll makes the repositories on all disks that hold copies. A node that does not
// answer gets its own when it is back.
func (b *Backups) prepareAll(ctx context.Context, v stored) error {
	for _, name := range v.holders() {
		d := b.disk(name)
		err := errors.New("it does not answer")
		for began := time.Now(); d.self || d.silent < 2*keepEvery; {
			err = b.prepare(ctx, v, name)
			if err == nil || d.self || time.Since(began) > prepareWithin || !node.Sleep(ctx, time.Second) {
				break
			}
		}
		if err != nil && d.self {
			return err
		}
		if err != nil {
			b.ready.no(name, time.Time{})
			b.n.Log.Warn("a node holds no copies yet", "node", name, "err", err)
		}
	}
	_, err := b.configure(b.n.Paths.BackupConf(), v, nil)
	return err
}

// onlyAnswering leaves out the disks of nodes that do not answer now: the former primary is
// one after a failover, and the WAL of its successor would wait for it.
func (b *Backups) onlyAnswering(v stored) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*node.AskTimeout)
	defer cancel()
	answers := b.n.Peers.Ask(ctx, b.n.World().Members)
	for _, name := range v.holders() {
		if _, there := answers[name]; !there && name != b.n.Config.Name {
			b.ready.no(name, time.Time{})
		}
	}
	if _, err := b.configure(b.n.Paths.BackupConf(), v, nil); err != nil {
		b.n.Log.Warn("WAL waits for a node that does not answer", "err", err)
	}
}

// OwnFirst has the repository on this node's own disk looked at before others.
func (b *Backups) OwnFirst(r pgbackrest.Runner) Reader {
	v, _ := b.stored.get()
	return Reader{r, v.numberOf(b.n.Config.Name)}
}

// Reader reads the repositories.
type Reader struct {
	pgbackrest.Runner
	own int
}

// Info lists the repositories, this node's own first.
func (r Reader) Info(ctx context.Context) (pgbackrest.Info, error) {
	info, err := r.Runner.Info(ctx)
	slices.SortStableFunc(info.Repos, func(a, b pgbackrest.RepoInfo) int {
		switch r.own {
		case a.Number:
			return -1
		case b.Number:
			return 1
		}
		return 0
	})
	return info, err
}

// only writes a configuration for one of the nodes' disks alone. It has locks of its own: a backup
// on the other disk may take days.
func (b *Backups) only(file string, v stored, repo int) (pgbackrest.Runner, error) {
	_, err := b.configure(file, v, func(c *pgbackrest.Config) {
		c.Repos = slices.DeleteFunc(ownDisks(b.n, v.Disks, v.Settings.Keep(), func(string) bool { return true }), func(r pgbackrest.Repo) bool { return r.Number != repo })
		c.LockDir = filepath.Join(c.LockDir, "one")
	})
	return b.runner(file), err
}

// refill has a node hold copies again: WAL is brought there from now on, and then what it
// has missed.
func (b *Backups) refill(ctx context.Context, v stored, name string) error {
	if err := b.prepare(ctx, v, name); err != nil {
		return err
	}
	if _, err := b.configure(b.n.Paths.BackupConf(), v, nil); err != nil {
		return err
	}
	copied, err := b.level(ctx, v, v.numberOf(name))
	if err != nil {
		return fmt.Errorf("bring %s the WAL that it has missed: %w", name, err) // a full backup closes the gap
	}
	b.n.Event(api.EventFault, name, api.ActorPgha, "%s holds backups again, with %d WAL files that it had missed", name, copied)
	return nil
}

// decideMissed names the files that one repository has and another lacks, the oldest first,
// from the other's oldest backup on: WAL before that is of no use there.
func decideMissed(has, lacks pgbackrest.Archive, backups []pgbackrest.Backup) []string {
	if len(backups) == 0 {
		return nil
	}
	var out []string
	for s := range has.Segments {
		if _, there := lacks.Segments[s]; !there && place(s.String()) >= place(backups[0].From.String()) {
			out = append(out, s.String())
		}
	}
	slices.SortFunc(out, func(a, b string) int { return cmp.Compare(place(a), place(b)) })
	for timeline := range has.Forks {
		if _, there := lacks.Forks[timeline]; !there {
			out = append([]string{fmt.Sprintf("%08X.history", timeline)}, out...)
		}
	}
	return out
}

// level brings a repository the WAL that the others have and it lacks.
func (b *Backups) level(ctx context.Context, v stored, to int) (copied int, err error) {
	r := b.runner(b.n.Paths.BackupConf())
	info, err := r.Info(ctx)
	if err != nil {
		return 0, err
	}
	backups := slices.DeleteFunc(info.Backups, func(made pgbackrest.Backup) bool { return made.Repo != to })
	if len(backups) == 0 || b.n.World().MajorChanged.After(backups[len(backups)-1].Stop) {
		return 0, nil // a full backup follows, and WAL of a former major version is not taken any more
	}
	id := backups[len(backups)-1].Archive
	lacks, err := r.Archive(ctx, to, id)
	if err != nil {
		return 0, err
	}
	dir := filepath.Join(b.n.Paths.BackupRun(), "missed")
	u := b.host.User()
	if err := errors.Join(fsx.RemoveAll(dir), fsx.NewDir(dir, 0o700, int(u.Uid), int(u.Gid))); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, fsx.RemoveAll(dir)) }()
	file := b.n.Paths.BackupConf() + ".missed"
	target, err := b.only(file, v, to)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.Remove(file)) }()
	for _, from := range info.Repos {
		if from.Number == to || from.Problem != nil {
			continue
		}
		has, err := r.Archive(ctx, from.Number, id)
		if err != nil {
			return copied, err
		}
		for _, name := range decideMissed(has, lacks, backups) {
			path := filepath.Join(dir, name)
			if err := errors.Join(r.Get(ctx, from.Number, name, path), target.Push(ctx, path), fsx.Remove(path)); err != nil {
				return copied, err
			}
			copied++
		}
	}
	return copied, nil
}

// maker makes backups from this host. A replica's copies its own files, and asks the
// primary to begin and to end.
type maker struct {
	pgbackrest.Runner
	b *Backups
}

// Backup implements [Engine].
func (m maker) Backup(ctx context.Context, repo int, full bool, progress pgbackrest.Progress) error {
	v, _ := m.b.stored.get()
	primary, err := m.b.elsewhere(ctx)
	if err != nil {
		return err
	}
	info, err := read(ctx, m, repo)
	if err != nil {
		return err
	}
	m.Source, m.KeepExpired = m.b.n.Config.Name, decideProtected(info.Backups) != nil
	if primary != nil && primary.Reads {
		m.Source = primary.Host
	}
	if primary == nil && !v.onDisks() {
		return m.Runner.Backup(ctx, repo, full, progress)
	}
	// PgBackRest makes backups to a repository that is its own host's, and no other's.
	file := m.b.n.Paths.BackupConf() + ".make"
	if _, err := m.b.configure(file, v, func(c *pgbackrest.Config) {
		c.Repos = slices.DeleteFunc(c.Repos, func(r pgbackrest.Repo) bool { return r.Number != repo })
		c.Primary = primary
	}); err != nil {
		return err
	}
	m.Config = file
	return errors.Join(m.Runner.Backup(ctx, repo, full, progress), os.Remove(file))
}

// elsewhere is the primary if that is another node.
func (b *Backups) elsewhere(ctx context.Context) (*pgbackrest.Primary, error) {
	leader := b.n.World().View.Leader
	if leader == b.n.Config.Name || leader == "" { // pgBackRest says that there is none
		return nil, nil
	}
	m, err := b.n.Member(leader)
	if err != nil {
		return nil, cluster.Refusal(cluster.CodeConflict, "there is no primary now, and a backup begins and ends there: see pgha status")
	}
	c, err := b.n.Postgres(ctx, m, "postgres")
	if err != nil {
		return nil, fmt.Errorf("ask PostgreSQL on %s: %w", m.Name, err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	p := pgbackrest.Primary{Host: m.Name}
	err = c.QueryRow(ctx, "SELECT current_setting('data_directory'), NOT EXISTS (SELECT FROM pg_stat_replication WHERE application_name = $1 AND state = 'streaming')", b.n.Config.Name).
		Scan(&p.DataDir, &p.Reads)
	if err != nil {
		return nil, fmt.Errorf("ask PostgreSQL on %s: %w", m.Name, err)
	}
	return &p, nil
}

// nowOnDisks has each node that holds copies make a backup of its own. One that is away
// makes it when it is back.
func (b *Backups) nowOnDisks(ctx context.Context, n *node.Node, r *ops.Run, v stored, req api.BackupRequest) (out api.BackupResult, err error) {
	var errs []error
	states := StateTask.OnAll(ctx, n, node.None{})
	for _, name := range v.holders() {
		if req.Node != "" && req.Node != name {
			continue
		}
		s := states[name]
		if errors.As(s.Err, new(*cluster.Error)) || s.Err != nil && req.Node != "" {
			errs = append(errs, fmt.Errorf("%s: %w", name, s.Err))
			continue
		}
		if s.Err != nil {
			r.Say("%s does not answer, and makes a backup when it is back", name)
			continue
		}
		m, err := n.Member(name)
		if err != nil {
			return out, err
		}
		kind := incremental
		if req.Full || !slices.ContainsFunc(s.Value.Backups, func(made api.Backup) bool { return made.Full }) {
			kind = full
		}
		made, err := makeOn(ctx, n, r, m, kind)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
			continue
		}
		out = made
	}
	if len(errs) == 0 && out.Node == "" {
		return out, cluster.Refusal(cluster.CodeUnavailable, "no node answers that holds backups on its disk: see pgha status")
	}
	return out, errors.Join(errs...)
}

// connectScript is what pgBackRest runs instead of SSH.
func (b *Backups) connectScript() string {
	quote := func(path string) string { return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'" }
	return "#!/bin/sh\n# Written by pgha: changes are lost.\nexec " + quote(b.host.Program) + " backup-channel " + quote(b.n.Paths.BackupSocket()) + " \"$@\"\n"
}

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
)

// Blank is a host without a database, which gets one from the store of a lost cluster and
// keeps it. The database is in the directory data below Dir.
type Blank struct {
	Place
	Engine Engine
	// SegmentSize is that of the database's WAL files.
	SegmentSize uint64
	// Clone is for a copy of a database that lives: its subscriptions are ended here, as they
	// would take the changes that are for the other.
	Clone bool

	turns []turn
}

// Tame leaves out of shared_preload_libraries what acts on others by itself, as scheduled
// jobs do: a copy would do it once more.
func Tame(preload string) string { return harmless(preload) }

// Found is a state that a store has of a database.
type Found struct {
	To     string // the time, as it is told; or newest
	Backup string // to begin with
	Ended  time.Time
	Size   int64 // of the database, in bytes
	Major  int   // version of PostgreSQL

	plan recoveryPlan
	// archive receives the WAL of a cluster that still runs, and last is its newest file.
	archive string
	last    lastWAL
}

// Find looks for the way to a time, or to the newest state if it is "", and whether there is
// room. Nothing is changed.
func (b Blank) Find(ctx context.Context, to string) (f Found, err error) {
	t, err := parseTarget(cmp.Or(to, newest), time.Now(), time.Local)
	if err != nil {
		return f, err
	}
	info, err := b.Engine.Info(ctx)
	if err != nil {
		return f, explained(err)
	}
	if len(info.Backups) == 0 && !slices.ContainsFunc(info.Repos, func(r pgbackrest.RepoInfo) bool { return r.Problem != nil }) {
		return f, cluster.Refusal(cluster.CodeConflict, "there is no backup in the store, and nothing to restore")
	}
	if f.plan, err = (selector{segmentSize: b.SegmentSize, turns: b.turns}).plan(ctx, b.Engine, t); err != nil {
		return f, explained(err)
	}
	begin := f.plan.first()
	f.To, f.Backup, f.Ended, f.Size, f.Major = t.String(), begin.Label, begin.Stop, begin.Size, majorOf(begin.Backup)
	f.archive, f.last = begin.Archive, f.plan.last
	if n := len(info.Backups); n > 0 && info.Backups[n-1].Archive != f.archive { // of a later major version
		f.archive = info.Backups[n-1].Archive
		stored, err := b.Engine.Archive(ctx, begin.Repo, f.archive)
		if err != nil {
			return f, explained(err)
		}
		f.last = newestWAL(stored)
	}
	if f.plan.other != "" {
		f.To = told(f.last.at) + ", when the last WAL reached the store. " + f.plan.other
	}
	return f, nil
}

// CheckOf is the last restore check of a cluster, by what it had in etcd; nil: there was none.
func CheckOf(ctx context.Context, keys *cluster.Reader) *api.RestoreCheck {
	var c api.RestoreCheck
	if _, ok, err := keys.Value(ctx, KeyCheck, &c); err != nil || !ok {
		return nil
	}
	return &c
}

// Room refuses a host on whose disk the database does not fit, or that lacks the directory of a
// table space.
func (b Blank) Room(ctx context.Context, f Found) error {
	then, err := f.plan.parts(ctx, b.data())
	if err == nil {
		_, err = b.claim(then)
	}
	if err != nil {
		return explained(err)
	}
	free, _, err := host.DiskFree(b.Dir)
	if err != nil {
		return err
	}
	there, err := pgtool.DirSize(b.data()) // of an attempt: it is made into the database
	if err != nil {
		return err
	}
	return decideRoom(int64(free)+there, f.Size)
}

// locales are the settings without whose locale no server starts.
var locales = []string{"lc_messages", "lc_monetary", "lc_numeric", "lc_time"}

// Starts refuses a host whose PostgreSQL would not start with the settings that the cluster had,
// for want of a library or a locale. To hear of it after the copy may take hours.
func (b Blank) Starts(ctx context.Context, f Found, settings map[string]string) error {
	const preload = "shared_preload_libraries"
	err := postgres.CheckPreload(preload, settings[preload], filepath.Join(b.BinDir, "../lib"), cmp.Or(settings["dynamic_library_path"], "$libdir"), f.Major)
	if err != nil {
		return cluster.Refusal(cluster.CodeConflict, "PostgreSQL would not start here: %s (%s). Install the package that has this library, as on the lost hosts, and repeat", err, preload)
	}
	for _, name := range locales {
		if settings[name] == "" {
			continue
		}
		if _, err := b.run(ctx, "postgres", "-D", "/", "-c", "config_file="+os.DevNull, "-c", name+"="+settings[name], "-C", name); err != nil {
			return cluster.Refusal(cluster.CodeConflict, "PostgreSQL would not start here: this host has no locale %s (%s). Choose it in dpkg-reconfigure locales, of the package locales, and repeat", settings[name], name)
		}
	}
	return nil
}

// Newest is when the last WAL has reached the store: what was committed later is lost.
func (f Found) Newest() time.Time { return f.last.at }

// lastWAL is what has reached an archive last.
type lastWAL struct {
	file pgbackrest.Segment
	at   time.Time
}

func newestWAL(a pgbackrest.Archive) (last lastWAL) {
	for file, at := range a.Segments {
		if at.After(last.at) || at.Equal(last.at) && before(last.file, file) {
			last = lastWAL{file, at}
		}
	}
	return last
}

// silence is for how long nothing reaches the archive of a cluster that is lost. A living
// one writes a heartbeat each minute, and archives it within another.
const silence = 2 * time.Minute

// decideLost says whether nobody writes to an archive any more, by what was last there when
// it was looked at first, and is now. wait is how long one has to go on looking.
func decideLost(first, last lastWAL, now time.Time) (wait time.Duration, err error) {
	if last != first {
		return 0, cluster.Refusal(cluster.CodeConflict, "somebody still writes to this archive: the WAL file %s has arrived at %s. A node of the cluster lives: look at pgha status there, or power its host off, and repeat", last.file, told(last.at))
	}
	return min(max(silence-now.Sub(last.at), 0), silence), nil // the store's clock may be another
}

// AwaitLost returns when it is sure that nobody writes to the store any more, or refuses.
func (b Blank) AwaitLost(ctx context.Context, f Found, say func(format string, args ...any)) error {
	for {
		stored, err := b.Engine.Archive(ctx, f.plan.first().Repo, f.archive)
		if err != nil {
			return Copied{explained(err)} // it says nothing against a copy
		}
		wait, err := decideLost(f.last, newestWAL(stored), time.Now())
		if err != nil || wait == 0 {
			return err
		}
		say("looking for %s whether somebody still writes to the archive, which was written to at %s", wait.Round(time.Second), told(f.last.at))
		select {
		case <-ctx.Done():
			return Copied{context.Cause(ctx)}
		case <-time.After(wait):
		}
	}
}

// Copied is an error after which what was copied is good, and stays: the server that goes on with
// it has failed, or the store while there was a copy already.
type Copied struct{ error }

// Unwrap gives what has failed.
func (c Copied) Unwrap() error { return c.error }

// Restore copies the database, replays its WAL, and stops it in order: a node can go on with
// it. All that it writes from the first moment on waits to be archived. It returns when the
// last commit was made; zero if PostgreSQL does not say. Of what an attempt has left only that
// is copied again which differs.
func (b Blank) Restore(ctx context.Context, f Found, say func(format string, args ...any)) (newest time.Time, err error) {
	r := b.recovery(say)
	out, err := r.restoreDurable(ctx, f.plan)
	switch late := context.WithoutCancel(ctx); {
	case err == nil:
		out.report(say)
		return out.Newest, nil
	case b.begun() && !errors.As(err, new(notReached)):
		return newest, errors.Join(Copied{explained(err)}, b.end(late))
	default:
		return newest, errors.Join(explained(err), b.Clear(late))
	}
}

func (b Blank) recovery(say func(format string, args ...any)) *recovery {
	r := &recovery{Place: b.Place, layout: b.layout, durable: true, background: b.Clone, retries: maxStops}
	r.external.rewound, r.external.staging = true, b.Clone // even the latest state lacks the WAL that was not archived
	meter, last := ops.NewCopyMeter(time.Now()), time.Now()
	tell := func(text string) {
		if time.Since(last) >= ops.ProgressEvery {
			last = time.Now()
			say("%s", text)
		}
	}
	r.tell = hears{
		copied:   func(done float64) { tell(meter.Describe(done, time.Now())) },
		replayed: func(file string) { tell(replayedText + file) },
		retrying: func(why string) { say("%s; trying again", why) },
	}
	return r
}

// claim refuses tablespace directories of a backup that another database uses. It returns those of an earlier attempt.
func (b Blank) claim(then []part) (now []part, err error) {
	if now, err = partsOf(b.data()); err != nil {
		return nil, err
	}
	for _, p := range then {
		used, err := filepath.Glob(filepath.Join(p.home(), "PG_*"))
		if err == nil && len(used) > 0 && !slices.Contains(now, p) {
			err = cluster.Refusal(cluster.CodeConflict, "a table space comes back in %s, and another database has its files there: move %s away, and repeat", p.home(), strings.Join(used, " and "))
		}
		if err != nil {
			return nil, err
		}
	}
	return now, nil
}

// layout readies the directories of a copy. What an attempt has left there is made into it, or
// removed.
func (b Blank) layout(ctx context.Context, c candidate, from *pgbackrest.Restore) error {
	then, err := c.parts(ctx, b.Engine, b.data())
	if err != nil {
		return err
	}
	now, err := b.claim(then)
	if err != nil {
		return err
	}
	for _, p := range then {
		p.putIn(from, p.home())
	}
	if err := b.end(ctx); err != nil {
		return err
	}
	if from.Delta = b.begun() && decideOverwrite(now, then) == nil; from.Delta {
		return b.own(b.data())
	}
	if err := b.Clear(ctx); err != nil {
		return err
	}
	err = errors.Join(fsx.MakeDir(filepath.Dir(b.Dir), 0o711, fsx.Keep, fsx.Keep), fsx.MakeDir(b.Dir, 0o750, b.UID, b.GID))
	if err != nil {
		return err
	}
	return b.mkdir(b.data())
}

// begun says whether there is a copy, or a part of one, that can be gone on with. PgBackRest
// changes nothing that is there without one of these files: the first is there while it copies,
// and the second afterwards.
func (b Blank) begun() bool {
	return slices.ContainsFunc([]string{"backup.manifest", "PG_VERSION"}, func(name string) bool {
		_, err := os.Lstat(filepath.Join(b.data(), name))
		return err == nil
	})
}

// Clear ends what an attempt has left, and removes it, in its table spaces too. What else is
// there and in Dir stays.
func (b Blank) Clear(ctx context.Context) error {
	if err := b.end(ctx); err != nil {
		return err
	}
	if err := discardParts(b.data(), b.Dir); err != nil { // no other data has a part of it
		return err
	}
	if err := fsx.RemoveAll(b.data()); err != nil {
		return fmt.Errorf("remove what was restored: %w", err)
	}
	return nil
}

// maxStops is how often a server goes on where the store has failed for more than a minute:
// to copy the database once more may take hours.
const maxStops = 10

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/cluster"
	"pgha/internal/fsx"
	"pgha/internal/host"
	"pgha/patroni"
	"pgha/pgbackrest"
	"pgha/postgres"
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

	to      target
	way     way
	archive string
	last    lastWAL
	history history
}

// Find looks for the way to a time, or to the newest state if it is "", and whether there is
// room. Nothing is changed.
func (b Blank) Find(ctx context.Context, to string) (f Found, err error) {
	if to != "" {
		if f.to, err = parseTarget(to, time.Now(), time.Local); err != nil {
			return f, err
		}
	}
	info, err := b.Engine.Info(ctx)
	if err != nil {
		return f, explained(err)
	}
	for _, repo := range info.Repos {
		if repo.Problem != nil {
			return f, explained(repo.Problem)
		}
		f.way.repo = repo.Number
	}
	if len(info.Backups) == 0 {
		return f, cluster.Refusal(cluster.CodeConflict, "there is no backup in the store, and nothing to restore")
	}
	f.archive = info.Backups[len(info.Backups)-1].Archive
	stored, err := b.Engine.Archive(ctx, f.way.repo, f.archive)
	if err != nil {
		return f, explained(err)
	}
	f.last = newestWAL(stored)
	backups := ofArchive(info.Backups, f.to.at)
	if archive := backups[0].Archive; archive != f.archive { // of another major version
		if stored, err = b.Engine.Archive(ctx, f.way.repo, archive); err != nil {
			return f, explained(err)
		}
	}
	f.To, f.history = f.to.String(), decideHistory(stored, backups, f.to, b.SegmentSize)
	if f.history.other != "" {
		f.To = told(f.last.at) + ", when the last WAL reached the store. " + f.history.other
	}
	f.to, f.way.timeline, f.way.forks = f.history.to, f.history.timeline, stored.Forks
	if f.way.backups, err = f.history.begin(stored, backups, b.SegmentSize); err != nil {
		return f, err
	}
	begin := f.way.backups[0]
	f.Backup, f.Ended, f.Size = begin.Label, begin.Stop, begin.Size
	version, _, _ := strings.Cut(begin.Archive, "-")
	if f.Major, err = strconv.Atoi(version); err != nil {
		return f, fmt.Errorf("read which PostgreSQL the backup %s is of: %w", begin.Label, err)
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
	if _, _, err := b.spaces(ctx, f, f.Backup); err != nil {
		return explained(err)
	}
	free, _, err := host.DiskFree(b.Dir)
	if err != nil {
		return err
	}
	there, err := sizeOf(b.data()) // of an attempt: it is made into the database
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
		stored, err := b.Engine.Archive(ctx, f.way.repo, f.archive)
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
	b.taken = f.history.newest
	var short notReached
	for _, begin := range f.way.backups {
		from := f.way.restore(begin, f.to)
		if err := b.place(ctx, f, &from); err != nil {
			return newest, b.kept(explained(err))
		}
		if newest, err = b.settle(ctx, from, say); err == nil {
			return newest, nil
		}
		if errors.As(err, new(Copied)) && !errors.As(err, &short) {
			return newest, errors.Join(Copied{explained(err)}, b.end(context.WithoutCancel(ctx)))
		}
		if err := b.Clear(context.WithoutCancel(ctx)); err != nil {
			return newest, err
		}
		if !errors.As(err, &short) {
			return newest, explained(err)
		}
	}
	if f.history.left {
		return newest, cluster.Refusal(cluster.CodeBadRequest, "nothing was committed later in the history of that time: for all of it --to %q", told(f.history.ended))
	}
	return newest, refuseNotReached(f.to, short)
}

// spaces are the table spaces of a backup: they come back where they were. It refuses, by its
// name, a place that is missing or that another database has.
func (b Blank) spaces(ctx context.Context, f Found, label string) (now, then []part, err error) {
	if now, err = partsOf(b.data()); err != nil {
		return nil, nil, err
	}
	if then, err = f.way.parts(ctx, b.Engine, label, b.data()); err != nil {
		return nil, nil, err
	}
	for _, p := range then {
		used, err := filepath.Glob(filepath.Join(p.home(), "PG_*"))
		if err == nil && len(used) > 0 && !slices.Contains(now, p) {
			err = cluster.Refusal(cluster.CodeConflict, "a table space comes back in %s, and another database has its files there: move %s away, and repeat", p.home(), strings.Join(used, " and "))
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return now, then, nil
}

// place readies the directories of a copy. What an attempt has left there is made into it, or
// removed.
func (b Blank) place(ctx context.Context, f Found, from *pgbackrest.Restore) error {
	now, then, err := b.spaces(ctx, f, from.Backup)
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

// kept is an error that says whether there is a copy to go on with.
func (b Blank) kept(err error) error {
	if b.begun() {
		return Copied{err}
	}
	return err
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

// settle makes the database of one backup.
func (b Blank) settle(ctx context.Context, from pgbackrest.Restore, say func(format string, args ...any)) (newest time.Time, err error) {
	begun, told := time.Now(), time.Now()
	tell := func(p Progress) {
		if text := p.words(time.Since(begun)); text != "" && time.Since(told) >= progressEvery {
			told = time.Now()
			say("%s", text)
		}
	}
	from.Dir, from.Archives = b.data(), true
	if err := b.Engine.Restore(ctx, from, func(done float64) { tell(Progress{Copied: done}) }); err != nil {
		return newest, b.kept(err)
	}
	if newest, err = b.finish(ctx, from.Timeline, tell, say); err != nil {
		return newest, Copied{err}
	}
	return newest, nil
}

// finish has a server make a database of what was copied, on a timeline.
func (b Blank) finish(ctx context.Context, follows uint32, tell func(Progress), say func(format string, args ...any)) (newest time.Time, err error) {
	options, err := b.configure(ctx, false)
	if err != nil {
		return newest, err
	}
	if err := b.reserve(follows); err != nil {
		return newest, err
	}
	say("replaying the WAL")
	// The last of two values counts. It stays, and so does all its WAL until it is archived.
	options = append(options, "-c", "fsync=on", "-c", "full_page_writes=on", "-c", "archive_mode=on", "-c", "archive_command=")
	s, err := b.replay(ctx, options, func(file string) { tell(Progress{Replayed: file}) }, say)
	if err != nil {
		return newest, err
	}
	defer s.end()
	newest = newestCommit(s.read())
	if b.Clone {
		if err := s.unsubscribe(ctx); err != nil {
			return newest, err
		}
	}
	if _, err := b.run(ctx, "pg_ctl", "stop", "--pgdata="+b.data(), "--mode=fast", "--wait", "--timeout=86400", "--silent"); err != nil {
		return newest, err
	}
	return newest, errors.Join(b.release(), b.forget())
}

// maxStops is how often a server goes on where the store has failed for more than a minute:
// to copy the database once more may take hours.
const maxStops = 10

// replay has a server get to its target.
func (b Blank) replay(ctx context.Context, options []string, replayed func(file string), say func(format string, args ...any)) (*scratch, error) {
	for stops := 0; ; stops++ {
		s, err := b.start(ctx, b.Clone, options)
		if err != nil {
			return nil, err
		}
		if err = s.follow(ctx, replayed); err == nil {
			return s, nil
		}
		s.end()
		var short starved
		if stops == maxStops || !errors.As(err, &short) {
			return nil, err
		}
		say("%s; trying again", short.why)
	}
}

// unsubscribe ends all subscriptions, without a word to where they lead.
func (s *scratch) unsubscribe(ctx context.Context) error {
	conn, err := s.connect(ctx, "postgres")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	// The catalog is that of all databases. To drop one would drop its slot over there.
	if _, err := conn.Exec(ctx, "UPDATE pg_subscription SET subenabled = false, subslotname = NULL"); err != nil {
		return fmt.Errorf("end the subscriptions of the copy: %w", err)
	}
	return nil
}

// forget removes what the recovery was told: a server that heeds it would ask the store
// for WAL at each promotion, and stop at the target again. So it does with what Patroni
// knew then of the cluster's settings.
func (b Blank) forget() error {
	if err := fsx.Remove(filepath.Join(b.data(), "patroni.dynamic.json")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the settings of the past: %w", err)
	}
	path := filepath.Join(b.data(), patroni.AutoConf)
	conf, err := fsx.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read what the recovery was told: %w", err)
	}
	return fsx.WriteFile(path, []byte(afterRecovery(string(conf))), 0o600, b.UID, b.GID)
}

// afterRecovery is a postgresql.auto.conf without what was for a recovery.
func afterRecovery(conf string) string {
	var out strings.Builder
	for line := range strings.Lines(conf) {
		name, _, _ := strings.Cut(strings.TrimSpace(line), "=")
		if name = strings.TrimSpace(name); name != "restore_command" && !strings.HasPrefix(name, "recovery_target") {
			out.WriteString(line)
		}
	}
	return out.String()
}

package backup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

// The first backup is tried again after one that came to nothing, but not at once, and not
// while the store cannot be read.
func TestKeepTriesAgain(t *testing.T) {
	s := &shelf{problem: errors.New("the store does not answer")}
	n, b := newNode(t, cluster.RoleData, s, -1) // without etcd no backup can be made
	runner := ops.NewRunner(n, nil, b.Operations()...)
	v := stored{On: true, Since: time.Now().Add(-time.Hour)}
	var k keeper
	if b.keep(t.Context(), runner, &k, v); !k.tried.IsZero() || k.seen.Problem == "" || !k.seen.Away {
		t.Errorf("with a store that cannot be read: %+v", k)
	}
	s.problem, k.looked = nil, time.Time{}
	b.keep(t.Context(), runner, &k, v)
	first := k.tried
	if first.IsZero() || k.seen.Away || k.seen.Problem != k.failed || k.failed == "" {
		t.Fatalf("no backup was tried: %+v", k)
	}
	if b.keep(t.Context(), runner, &k, v); !k.tried.Equal(first) {
		t.Error("it is tried again at once")
	}
	k.tried = first.Add(-tryAgain)
	if b.keep(t.Context(), runner, &k, v); k.tried.Before(first) {
		t.Error("it is not tried again")
	}
}

// A backup that was made is none that is still due, also where the news of it is late.
func TestKeepMakesOne(t *testing.T) {
	s := &shelf{}
	_, b := newNode(t, cluster.RoleData, s, -1)
	run := func(context.Context, *node.Node, *ops.Run, api.BackupRequest) (none api.BackupResult, err error) {
		s.made++
		s.backups = append(s.backups, pgbackrest.Backup{Label: "one", Repo: 3, Full: true, Start: time.Now().Add(time.Second)})
		return none, nil
	}
	runner := ops.NewRunner(b.n, nil, ops.Implement(api.OpBackupNow, 0, nil, run))
	v := stored{On: true, Since: time.Now().Add(-time.Hour)}
	var k keeper
	b.keep(t.Context(), runner, &k, v)
	k.tried = k.tried.Add(-2 * tryAgain)
	if b.keep(t.Context(), runner, &k, v); s.made != 1 || k.failed != "" {
		t.Errorf("%d backups were made, want one: %+v", s.made, k)
	}
}

// A cluster that was brought back from its backups has a full one at once.
func TestAnew(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	s := &shelf{}
	n, b := newNode(t, cluster.RoleData, s, -1)
	for _, tc := range []struct {
		state config.State
		want  time.Time
	}{
		{config.State{CreatedAt: now}, time.Time{}},
		{config.State{CreatedAt: now, Restored: true}, now},
		{config.State{CreatedAt: now, Restored: true, Adopted: "/a copy"}, time.Time{}},
	} {
		if n.State = tc.state; !b.anew().Equal(tc.want) {
			t.Errorf("%+v: %s", tc.state, b.anew())
		}
	}
}

// library is a shelf with WAL.
type library struct {
	*shelf
	wal pgbackrest.Archive
}

func (l library) Archive(context.Context, int, string) (pgbackrest.Archive, error) { return l.wal, nil }

// The time from which on one can go back to any other is after the last hole, also when a full
// backup has closed that.
func TestLookFrom(t *testing.T) {
	began := time.Date(2026, 12, 1, 2, 0, 0, 0, time.UTC)
	wal := func(file uint32) pgbackrest.Segment { return pgbackrest.Segment{Timeline: 1, File: file} }
	made := func(archive string, file uint32, full bool) pgbackrest.Backup { // one file each hour
		at := began.Add(time.Duration(file) * time.Hour)
		return pgbackrest.Backup{Repo: 3, Archive: archive, Full: full, Start: at, Stop: at, From: wal(file), To: wal(file)}
	}
	three := []pgbackrest.Backup{made("15-1", 1, true), made("15-1", 4, false), made("15-1", 6, true), made("15-1", 8, false)}
	for _, tc := range []struct {
		name    string
		backups []pgbackrest.Backup
		lacks   uint32
		from    uint32 // the hour of the backup
		gaps    int
	}{
		{"all is there", three, 0, 1, 0},
		{"WAL was lost before the last full backup", three, 5, 6, 0},
		{"WAL was lost after it", three, 9, 1, 1},
		{"it was lost while an incremental one was the last", three, 7, 1, 1},
		{"another major version ran in between", []pgbackrest.Backup{made("15-1", 1, true), made("17-2", 3, true), made("15-3", 6, true)}, 0, 6, 0},
	} {
		l := library{&shelf{backups: tc.backups}, pgbackrest.Archive{Segments: map[pgbackrest.Segment]time.Time{}}}
		for file := uint32(1); file <= 10; file++ {
			if file != tc.lacks {
				l.wal.Segments[wal(file)] = began
			}
		}
		_, b := newNode(t, cluster.RoleData, l.shelf, -1)
		b.host.Engine = func() (Engine, int) { return l, 3 }
		var k keeper
		b.look(t.Context(), &k, stored{On: true})
		b.look(t.Context(), &k, stored{On: true}) // a gap is told when it was seen twice
		if want := began.Add(time.Duration(tc.from)*time.Hour + time.Second); !k.seen.From.Equal(want) || len(k.seen.Gaps) != tc.gaps {
			t.Errorf("%s: from %s, want %s; gaps: %v", tc.name, k.seen.From, want, k.seen.Gaps)
		}
	}
}

// Whoever is the primary no more leaves it to the next one to tell what is wrong.
func TestFormerPrimaryIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newNode(t, cluster.RoleData, &shelf{}, -1)
		b.stored.value.On = true
		n.Problem(api.CodeBackupState, errors.New("the store does not answer"))
		n.Problem(api.CodeBackupCopies, errors.New("n2 takes no WAL"))
		not := func() bool { return false }
		for _, part := range []func(context.Context) error{
			func(ctx context.Context) error { return b.Keep(ctx, nil, not) },
			func(ctx context.Context) error { return b.Tend(ctx, not) },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*keepEvery)
			if err := part(ctx); err != nil {
				t.Error(err)
			}
			cancel()
		}
		if len(n.Problems()) > 0 {
			t.Errorf("%v", n.Problems())
		}
	})
}

package restore

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// shelf is an engine that has lists alone.
type shelf struct {
	Engine
	backups  []pgbackrest.Backup
	archives map[string]pgbackrest.Archive
	within   *time.Duration // that it had for its last list of WAL; may be nil
}

func (s shelf) Info(context.Context) (pgbackrest.Info, error) {
	return pgbackrest.Info{Repos: []pgbackrest.RepoInfo{{Number: 1}}, Backups: s.backups}, nil
}

func (s shelf) Archive(ctx context.Context, _ int, archive string) (pgbackrest.Archive, error) {
	if end, ends := ctx.Deadline(); ends && s.within != nil {
		*s.within = time.Until(end)
	}
	return s.archives[archive], nil
}

// After an upgrade that was taken back there are two archives of the same major version, and times
// in both can be had. What was written between the last WAL of one and the first backup of the other
// cannot, and nothing else is put in its place.
func TestFindAfterWayBack(t *testing.T) {
	at := func(clock string) time.Time { return date(t, "2026-12-21 "+clock+":00+00") }
	wal := func(timeline, file uint32) pgbackrest.Segment {
		return pgbackrest.Segment{Timeline: timeline, File: file}
	}
	backup := func(archive, clock string, timeline, file uint32) pgbackrest.Backup {
		return pgbackrest.Backup{Label: archive, Repo: 1, Full: true, Archive: archive, Start: at(clock), Stop: at(clock), From: wal(timeline, file), To: wal(timeline, file)}
	}
	all := shelf{
		backups: []pgbackrest.Backup{backup("15-1", "02:00", 1, 2), backup("17-2", "10:00", 1, 9), backup("15-3", "14:00", 2, 6)},
		archives: map[string]pgbackrest.Archive{
			"15-1": {Segments: map[pgbackrest.Segment]time.Time{wal(1, 2): at("02:00"), wal(1, 3): at("06:00"), wal(1, 4): at("09:00")}},
			"15-3": {Segments: map[pgbackrest.Segment]time.Time{wal(2, 5): at("13:00"), wal(2, 6): at("14:00"), wal(2, 7): at("15:00")}},
		},
	}
	young := all // before the first backup after the way back
	young.backups = all.backups[:2]
	for _, tc := range []struct {
		name  string
		store shelf
		to    target
		want  string
		err   string
	}{
		{"before the upgrade", all, target{at: at("05:00")}, "15-1", ""},
		{"after the way back", all, target{at: at("14:30")}, "15-3", ""},
		{"the newest state", all, target{}, "15-3", ""},
		{"before all backups", all, target{at: at("01:00")}, "", "the oldest time is 2026-12-21 02:00:01+00"},
		{"while the other version ran, before its first backup", all, target{at: at("09:30")}, "", "WAL is missing from 2026-12-21 09:00:00+00: choose a time before it"},
		{"while the other version ran", all, target{at: at("10:30")}, "", "the cluster ran PostgreSQL 17 then"},
		{"before the upgrade, without a new backup", young, target{at: at("05:00")}, "15-1", ""},
		{"the newest state, without a new backup", young, target{}, "", "WAL is missing from 2026-12-21 09:00:00+00"},
	} {
		file := config.File{Name: "n1", Role: cluster.RoleData}
		file.Postgres.BinDir = "/usr/lib/postgresql/15/bin"
		n := node.New(config.Paths{}, file, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
		n.Remember(node.World{MajorChanged: at("12:00")})
		r := New(n, Host{Engine: func() Engine { return tc.store }})
		r.course.Knows(course{Now: &journey{Segment: pgbackrest.DefaultSegmentSize}})
		w, err := r.find(t.Context(), tc.to)
		switch {
		case tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err)):
			t.Errorf("%s: %v, want a refusal with %q", tc.name, err, tc.err)
		case tc.err == "" && (err != nil || w.first().Label != tc.want):
			t.Errorf("%s: %+v, %v, want %s", tc.name, w.candidates, err, tc.want)
		}
	}
}

// The list of a large store's WAL takes minutes, and a restore begins with it.
func TestTimeToList(t *testing.T) {
	var within time.Duration
	made := pgbackrest.Backup{Label: "15-1", Repo: 1, Full: true, Archive: "15-1", Start: date(t, "2026-12-21 02:00:00+00"), Stop: date(t, "2026-12-21 02:00:00+00")}
	store := shelf{backups: []pgbackrest.Backup{made}, within: &within}
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
	r := New(n, Host{Engine: func() Engine { return store }, LocalPostgres: &fakePostgres{}})
	r.busy = ""
	r.course.Knows(course{Now: &journey{Segment: pgbackrest.DefaultSegmentSize}})
	r.Serve()
	m := cluster.Member{Name: "n1"}
	for name, ask := range map[string]func() error{
		"beside": func() error { _, err := LookTask.On(t.Context(), n, m, LookRequest{To: &Target{}}); return err },
		"whole":  func() error { _, err := ReadyTask.On(t.Context(), n, m, ReadyRequest{To: &Target{}}); return err },
	} {
		within = 0
		if err := ask(); within < 30*time.Minute { // it fails afterwards, as no WAL is there
			t.Errorf("%s: there are %s for the list of WAL (%v)", name, within, err)
		}
	}
}

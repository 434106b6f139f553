//go:build integration || full

package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/safety"
)

// TestBlank has a database back that stays, after its host is lost.
func TestBlank(t *testing.T) {
	s := newSite(t)
	ctx := t.Context()
	tell(t, s.live, "CREATE TABLE orders (id int PRIMARY KEY)")
	s.backUp(t)
	tell(t, s.live, "INSERT INTO orders SELECT generate_series(1, 100)")
	var hundred time.Time
	must(t, s.live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&hundred))
	tell(t, s.live, "CREATE SUBSCRIPTION feed CONNECTION 'host=nowhere' PUBLICATION p WITH (connect = false)")
	must(t, sealWAL(ctx, s.live))

	b := s.blank()
	p := b.Place
	if _, err := b.Find(ctx, "2020-01-01 00:00Z"); err == nil || !strings.Contains(err.Error(), "the oldest time is") {
		t.Errorf("a time before the backup: %v", err)
	}
	f, err := b.Find(ctx, "")
	must(t, err)
	if f.Major < 13 || f.Size == 0 || f.To != newest || f.Newest().IsZero() {
		t.Errorf("found is %+v", f)
	}
	must(t, b.Room(ctx, f))
	var said []string
	say := func(format string, _ ...any) { said = append(said, format) }
	for range 2 { // it can be repeated
		at, err := b.Restore(ctx, f, say)
		must(t, err)
		if time.Since(at) > time.Hour {
			t.Errorf("the last commit is told as of %s", at)
		}
	}
	left, err := patroni.InspectDataDir(p.data())
	must(t, err)
	if !left.CleanShutdown || left.Standby || left.Running || left.Backup {
		t.Errorf("the database is left as %+v", left)
	}
	conf, err := os.ReadFile(filepath.Join(p.data(), patroni.AutoConf))
	must(t, err)
	if strings.Contains(string(conf), "\nrestore_command") || !strings.Contains(string(conf), "max_connections = 130") {
		t.Errorf("its settings are: %s", conf)
	}
	// The new history waits to be archived from its first moment on.
	ready, err := filepath.Glob(filepath.Join(p.data(), "pg_wal", "archive_status", "00000002*.ready"))
	must(t, err)
	if len(ready) < 2 {
		t.Errorf("of the new timeline wait %v", ready)
	}

	b.Clone = true
	then, err := b.Find(ctx, hundred.UTC().Format("2006-01-02 15:04:05.999999-07"))
	must(t, err)
	if at, err := b.Restore(ctx, then, say); err != nil {
		t.Errorf("restore to %s: %v", hundred, err)
	} else if at.After(hundred) {
		safety.WrongRestoredData.Errorf(t, "a copy as of %s has a commit of %s", hundred, at)
	}

	tell(t, s.live, "INSERT INTO orders VALUES (101)") // it lives
	must(t, sealWAL(ctx, s.live))
	if err := b.AwaitLost(ctx, f, say); err == nil || !strings.Contains(err.Error(), "somebody still writes") {
		t.Errorf("a cluster that lives was taken for lost: %v", err)
	}
	must(t, b.Clear(context.Background()))
}

// TestStarts: what PostgreSQL does not start without is looked for before the copy.
func TestStarts(t *testing.T) {
	s := newSite(t)
	b := s.blank()
	for name, tc := range map[string]struct{ value, want string }{
		"shared_preload_libraries": {"pg_stat_statements, nowhere", `"nowhere": No such file or directory (shared_preload_libraries). Install the package`},
		"lc_time":                  {"tlh_XX.UTF-8", "no locale tlh_XX.UTF-8 (lc_time)"},
	} {
		if err := b.Starts(t.Context(), Found{Major: 15}, map[string]string{name: tc.value}); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	must(t, b.Starts(t.Context(), Found{Major: 15}, map[string]string{"lc_time": "C", "lc_messages": "C.UTF-8", "work_mem": "8MB", "shared_preload_libraries": "pg_stat_statements"}))
}

// TestStarved has a store fail in the middle of the replay. What is copied is not copied again.
func TestStarved(t *testing.T) {
	s := newSite(t)
	ctx := t.Context()
	must(t, s.engine.Backup(ctx, 1, true, nil))
	info, err := s.engine.Info(ctx)
	must(t, err)
	tell(t, s.live, "CREATE TABLE orders AS SELECT 1 AS id")
	must(t, sealWAL(ctx, s.live))
	tell(t, s.live, "INSERT INTO orders VALUES (2)")
	must(t, sealWAL(ctx, s.live))

	b := Blank{Place: s.place()}
	must(t, b.mkdir(b.Dir))
	must(t, b.mkdir(b.data()))
	must(t, s.engine.Restore(ctx, pgbackrest.Restore{Repo: 1, Dir: b.data()}, nil))
	away := info.Backups[0].To
	away.File += 2
	answers := filepath.Join(s.dir, "answers")
	get := "[ %f != " + away.String() + " ] || [ -e " + answers + " ] || exit 255; " + pgbackrest.GetCommand(s.engine.Config, b.data())
	var said []string
	restored, err := b.recovery(func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !strings.HasPrefix(text, replayedText) {
			said = append(said, text)
			must(t, os.WriteFile(answers, nil, 0o644))
		}
	}).replay(ctx, 1, map[string]string{"restore_command": get})
	must(t, err)
	if len(said) != 1 || !strings.Contains(said[0], "stopped at the WAL file "+away.String()) {
		t.Errorf("it says %q", said)
	}
	conn, err := restored.connect(ctx, "postgres")
	must(t, err)
	if got := ask(t, conn, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"); got != "1 2" {
		safety.WrongRestoredData.Errorf(t, "there are the orders %q", got)
	}
	must(t, conn.Close(ctx))
	must(t, restored.stop(ctx))
}

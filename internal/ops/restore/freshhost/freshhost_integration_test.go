//go:build integration || full

package freshhost

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

func TestFreshHostRestoresLostDatabase(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	restoretest.Exec(t, s.Live, "CREATE TABLE orders (id int PRIMARY KEY)")
	s.BackUp(t)
	restoretest.Exec(t, s.Live, "INSERT INTO orders SELECT generate_series(1, 100)")
	var afterInsert time.Time
	must.Succeed(t, s.Live.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&afterInsert))
	restoretest.Exec(t, s.Live, "CREATE SUBSCRIPTION feed CONNECTION 'host=nowhere' PUBLICATION p WITH (connect = false)")
	must.Succeed(t, archivewal.Switch(ctx, s.Live))

	b := newFreshHost(s)
	p := b.Workspace
	if _, err := b.FindSource(ctx, "2020-01-01 00:00Z"); err == nil || !strings.Contains(err.Error(), "the oldest time is") {
		t.Errorf("a time before the backup: %v", err)
	}
	f, err := b.FindSource(ctx, "")
	must.Succeed(t, err)
	if f.Major < 13 || f.Size == 0 || f.To != target.LatestKeyword || f.LastArchived().IsZero() {
		t.Errorf("found is %+v", f)
	}
	must.Succeed(t, b.CheckStorage(ctx, f))
	var messages []string
	report := func(format string, _ ...any) { messages = append(messages, format) }
	for range 2 { // idempotent
		at, err := b.Restore(ctx, f, report)
		must.Succeed(t, err)
		if time.Since(at) > time.Hour {
			t.Errorf("the last commit is told as of %s", at)
		}
	}
	info, err := patroni.InspectDataDir(p.DataDir())
	must.Succeed(t, err)
	if !info.CleanShutdown || info.Standby || info.Running || info.HasBackupLabel {
		t.Errorf("the database is left as %+v", info)
	}
	conf, err := os.ReadFile(filepath.Join(p.DataDir(), patroni.AutoConf))
	must.Succeed(t, err)
	if strings.Contains(string(conf), "\nrestore_command") || !strings.Contains(string(conf), "max_connections = 130") {
		t.Errorf("its settings are: %s", conf)
	}
	// The new timeline is queued for archiving from its start.
	ready, err := filepath.Glob(filepath.Join(p.DataDir(), "pg_wal", "archive_status", "00000002*.ready"))
	must.Succeed(t, err)
	if len(ready) < 2 {
		t.Errorf("of the new timeline wait %v", ready)
	}

	b.Clone = true
	earlier, err := b.FindSource(ctx, afterInsert.UTC().Format("2006-01-02 15:04:05.999999-07"))
	must.Succeed(t, err)
	if at, err := b.Restore(ctx, earlier, report); err != nil {
		t.Errorf("restore to %s: %v", afterInsert, err)
	} else if at.After(afterInsert) {
		safety.WrongRestoredData.Errorf(t, "a copy as of %s has a commit of %s", afterInsert, at)
	}

	restoretest.Exec(t, s.Live, "INSERT INTO orders VALUES (101)") // the original is still running
	must.Succeed(t, archivewal.Switch(ctx, s.Live))
	if err := b.WaitArchiveIdle(ctx, f, report); err == nil || !strings.Contains(err.Error(), "a node is still writing") {
		t.Errorf("a cluster that lives was taken for lost: %v", err)
	}
	must.Succeed(t, b.Clear(context.Background()))
}

// Missing libraries and locales must be detected before the copy.
func TestCheckCanStart(t *testing.T) {
	s := restoretest.Start(t)
	b := newFreshHost(s)
	for name, tc := range map[string]struct{ value, want string }{
		"shared_preload_libraries": {"pg_stat_statements, nowhere",
			`"nowhere": No such file or directory (shared_preload_libraries). Install the package`},
		"lc_time": {"tlh_XX.UTF-8", "no locale tlh_XX.UTF-8 (lc_time)"},
	} {
		if err := b.CheckCanStart(t.Context(), Source{Major: 15}, map[string]string{name: tc.value}); err == nil ||
			!strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	must.Succeed(t, b.CheckCanStart(t.Context(), Source{Major: 15},
		map[string]string{"lc_time": "C", "lc_messages": "C.UTF-8", "work_mem": "8MB", "shared_preload_libraries": "pg_stat_statements"}))
}

func newFreshHost(f *restoretest.Fixture) FreshHost {
	w := engine.Workspace{
		Dir: filepath.Join(f.Dir, "postgres", "15"), RunDir: filepath.Join(f.Dir, "run"), BinDir: f.Bin,
		UID: int(f.User.Uid), GID: int(f.User.Gid), Command: f.Command,
	}
	return FreshHost{Workspace: w, Repository: f.Repository, SegmentSize: wal.DefaultSegmentSize}
}

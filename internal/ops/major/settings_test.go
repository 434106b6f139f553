package major

import (
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/supervisor"
)

func TestDecideSettings(t *testing.T) {
	const removed = "vacuum_defer_cleanup_age"
	with, without := map[string]string{removed: "5", "work_mem": "8MB"}, map[string]string{"work_mem": "8MB"}
	for _, c := range []struct {
		name    string
		phase   phase
		set     map[string]string
		want    map[string]string
		changed int
	}{
		{"before the new version serves", phaseStart, with, with, 0},
		{"it serves", phaseCopy, with, without, 1},
		{"for long", phaseAwaitFinish, with, without, 1},
		{"it was taken out already", phaseAwaitFinish, without, without, 0},
		{"on the way back, not there yet", phaseRollbackStart, without, without, 0},
		{"back", phaseRollbackFollow, without, with, 1},
		{"back, and nothing else was set", phaseRollbackFollow, nil, map[string]string{removed: "5"}, 1},
		{"back, and set by somebody", phaseRollbackFollow, map[string]string{removed: "7"}, map[string]string{removed: "7"}, 0},
	} {
		next, changed := decideSettings(upgradeState{Phase: c.phase, From: 15, To: 17, RemovedSettings: map[string]string{removed: "5"}},
			c.set)
		if !maps.Equal(next, c.want) || len(changed) != c.changed {
			t.Errorf("%s: %v, changed %q", c.name, next, changed)
		}
	}
}

func TestFindUnknownSetting(t *testing.T) {
	set := map[string]string{"IO_method": "io_uring", "work_mem": "8MB"}
	for refusal, want := range map[string]string{
		"": "",
		`unrecognized configuration parameter "io_method" in file "/d/postgresql.conf" line 12`:   "IO_method",
		`unrecognized configuration parameter "old_own_line" in file "/d/postgresql.conf" line 3`: "",
		`invalid value for parameter "work_mem": "8XB"`:                                           "",
	} {
		if got := findUnknownSetting(refusal, set); got != want {
			t.Errorf("%q: %q, want %q", refusal, got, want)
		}
	}
}

// The old configuration must replace the new initdb's defaults, even though an initdb wrote it too.
func TestMigrateConfigOverridesInitdbDefaults(t *testing.T) {
	const old = "datestyle = 'iso, dmy'\ndefault_text_search_config = 'pg_catalog.german'\ntimezone = 'Asia/Tokyo'\n"
	p := paths{oldData: t.TempDir(), newData: t.TempDir()}
	for path, text := range map[string]string{p.oldData + "/postgresql.base.conf": old,
		p.newData + "/postgresql.conf": "timezone = 'Etc/UTC'\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m := &Upgrader{deps: Deps{
		LocalPostgres: &fakePostgres{user: supervisor.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}},
	}}
	if err := m.migrateConfig(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(p.newData + "/postgresql.conf"); err != nil || string(text) != old {
		t.Errorf("the new version runs with %q, %v; want %q", text, err, old)
	}
}

// Statistics must be gathered exactly once, even if reindexing fails.
func TestPostUpgradeAnalyzesOnceBeforeReindex(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Default()
	cfg.Name, cfg.Postgres.DataDir, cfg.Postgres.BinDir = "n1", filepath.Join(dir, "17/main"), "/usr/lib/postgresql/17/bin"
	pg := &fakePostgres{}
	m := New(node.New(config.Paths{Run: dir}, cfg, config.State{}, slog.New(slog.DiscardHandler), node.Deps{}), Deps{LocalPostgres: pg})
	collations := collationsFile(cfg.Postgres.DataDir)
	if err := os.MkdirAll(filepath.Dir(collations), 0o700); err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string]string{markerPath(cfg.Postgres.DataDir): "", collations: `{"app":[{}]}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if err := m.runPostUpgrade(t.Context()); err == nil {
			t.Error("indexes were made anew without a PostgreSQL")
		}
		if len(pg.commands) != 1 || !strings.HasPrefix(pg.commands[0], "vacuumdb ") ||
			!strings.Contains(pg.commands[0], " --all --jobs=") || !strings.HasSuffix(pg.commands[0], " --analyze-in-stages") {
			t.Errorf("what ran is %q", pg.commands)
		}
	}
	if err := os.Remove(collations); err != nil {
		t.Fatal(err)
	}
	if err := m.runPostUpgrade(t.Context()); err != nil || m.hasMarker(cfg.Postgres.DataDir) || len(pg.commands) != 1 {
		t.Errorf("it is not over: %v, what ran is %q", err, pg.commands)
	}
}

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
	const gone = "vacuum_defer_cleanup_age"
	with, without := map[string]string{gone: "5", "work_mem": "8MB"}, map[string]string{"work_mem": "8MB"}
	for _, c := range []struct {
		name    string
		phase   phase
		set     map[string]string
		want    map[string]string
		changed int
	}{
		{"before the new version serves", phaseStart, with, with, 0},
		{"it serves", phaseCopy, with, without, 1},
		{"for long", phaseKept, with, without, 1},
		{"it was taken out already", phaseKept, without, without, 0},
		{"on the way back, not there yet", phaseBack, without, without, 0},
		{"back", phaseFollow, without, with, 1},
		{"back, and nothing else was set", phaseFollow, nil, map[string]string{gone: "5"}, 1},
		{"back, and set by somebody", phaseFollow, map[string]string{gone: "7"}, map[string]string{gone: "7"}, 0},
	} {
		next, changed := decideSettings(course{Phase: c.phase, From: 15, To: 17, Lacks: map[string]string{gone: "5"}}, c.set)
		if !maps.Equal(next, c.want) || len(changed) != c.changed {
			t.Errorf("%s: %v, changed %q", c.name, next, changed)
		}
	}
}

func TestUnknownIn(t *testing.T) {
	set := map[string]string{"IO_method": "io_uring", "work_mem": "8MB"}
	for refusal, want := range map[string]string{
		"": "",
		`unrecognized configuration parameter "io_method" in file "/d/postgresql.conf" line 12`:   "IO_method",
		`unrecognized configuration parameter "old_own_line" in file "/d/postgresql.conf" line 3`: "",
		`invalid value for parameter "work_mem": "8XB"`:                                           "",
	} {
		if got := unknownIn(refusal, set); got != want {
			t.Errorf("%q: %q, want %q", refusal, got, want)
		}
	}
}

// TestCarryConf: the new version goes by the old configuration, and not by what its initdb has
// chosen for this host, although an initdb has written the old one too.
func TestCarryConf(t *testing.T) {
	const old = "datestyle = 'iso, dmy'\ndefault_text_search_config = 'pg_catalog.german'\ntimezone = 'Asia/Tokyo'\n"
	p := paths{old: t.TempDir(), fresh: t.TempDir()}
	for path, text := range map[string]string{p.old + "/postgresql.base.conf": old, p.fresh + "/postgresql.conf": "timezone = 'Etc/UTC'\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m := &Majors{host: Host{
		LocalPostgres: &fakePostgres{user: supervisor.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}},
	}}
	if err := m.carryConf(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(p.fresh + "/postgresql.conf"); err != nil || string(text) != old {
		t.Errorf("the new version runs with %q, %v; want %q", text, err, old)
	}
}

// TestTidy: queries have their statistics before indexes are made anew, and whatever comes of
// those, and are not given them again.
func TestTidy(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Default()
	cfg.Name, cfg.Postgres.DataDir, cfg.Postgres.BinDir = "n1", filepath.Join(dir, "17/main"), "/usr/lib/postgresql/17/bin"
	pg := &fakePostgres{}
	m := New(node.New(config.Paths{Run: dir}, cfg, config.State{}, slog.New(slog.DiscardHandler), node.Host{}), Host{LocalPostgres: pg})
	orders := ordersFile(cfg.Postgres.DataDir)
	if err := os.MkdirAll(filepath.Dir(orders), 0o700); err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string]string{mark(cfg.Postgres.DataDir): "", orders: `{"app":[{}]}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if err := m.tidy(t.Context()); err == nil {
			t.Error("indexes were made anew without a PostgreSQL")
		}
		if len(pg.commands) != 1 || !strings.HasPrefix(pg.commands[0], "vacuumdb ") || !strings.Contains(pg.commands[0], " --all --jobs=") || !strings.HasSuffix(pg.commands[0], " --analyze-in-stages") {
			t.Errorf("what ran is %q", pg.commands)
		}
	}
	if err := os.Remove(orders); err != nil {
		t.Fatal(err)
	}
	if err := m.tidy(t.Context()); err != nil || m.ours(cfg.Postgres.DataDir) || len(pg.commands) != 1 {
		t.Errorf("it is not over: %v, what ran is %q", err, pg.commands)
	}
}

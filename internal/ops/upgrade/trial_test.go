package upgrade

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/systemd"
)

// TestLookUnit: a table space on a new disk reaches the unit while pgha runs.
func TestLookUnit(t *testing.T) {
	cfg := config.Default()
	cfg.Postgres.DataDir = filepath.Join(t.TempDir(), "main")
	im := &Image{handed: handed{Installed: "/usr/local/bin/pgha"}, guard: time.NewTimer(time.Hour)}
	n := New(node.New(config.DefaultPaths(), cfg, config.State{}, slog.New(slog.DiscardHandler), node.Host{}), im, Host{})
	spaces := filepath.Join(cfg.Postgres.DataDir, "pg_tblspc")
	version := filepath.Join(cfg.Postgres.DataDir, "PG_VERSION")
	if err := errors.Join(os.MkdirAll(spaces, 0o700), os.WriteFile(version, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	var last systemd.Unit
	for _, step := range []struct {
		name   string
		change func() error
		fails  error
		want   int
	}{
		{"its start", nil, nil, 1},
		{"nothing new", nil, nil, 0},
		{"a trial", func() error { im.trial = &trial{}; return os.Symlink("/data2/fast", filepath.Join(spaces, "16384")) }, nil, 0},
		{"a table space, and systemd is busy", func() error { im.confirm(); return nil }, errors.New("busy"), 1},
		{"once more", nil, nil, 1},
		{"nothing new again", nil, nil, 0},
		{"another one, and systemd is busy", func() error { return os.Symlink("/data3/fast", filepath.Join(spaces, "16385")) }, errors.New("busy"), 1},
		{"which is dropped", func() error { return os.Remove(filepath.Join(spaces, "16385")) }, nil, 1},
		{"it is copied again", func() error { return errors.Join(os.RemoveAll(spaces), os.Remove(version)) }, nil, 0},
	} {
		if step.change != nil {
			if err := step.change(); err != nil {
				t.Fatal(err)
			}
		}
		renewed := 0
		last = n.lookUnit(t.Context(), last, func(context.Context, string) error { renewed++; return step.fails })
		if renewed != step.want || (n.Problems()["unit"] != "") != (step.fails != nil) {
			t.Errorf("%s: renewed %d times, want %d; problems: %v", step.name, renewed, step.want, n.Problems())
		}
	}
}

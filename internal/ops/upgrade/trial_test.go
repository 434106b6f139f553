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

// A tablespace on a new disk is added to the unit while pgha runs.
func TestReconcileUnit(t *testing.T) {
	cfg := config.Default()
	cfg.Postgres.DataDir = filepath.Join(t.TempDir(), "main")
	im := &Image{execState: execState{Installed: "/usr/local/bin/pgha"}, watchdog: time.NewTimer(time.Hour)}
	m := New(node.New(config.DefaultPaths(), cfg, config.State{}, slog.New(slog.DiscardHandler), node.Deps{}), im, Deps{})
	tablespaces := filepath.Join(cfg.Postgres.DataDir, "pg_tblspc")
	version := filepath.Join(cfg.Postgres.DataDir, "PG_VERSION")
	if err := errors.Join(os.MkdirAll(tablespaces, 0o700), os.WriteFile(version, nil, 0o600)); err != nil {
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
		{"a trial", func() error {
			im.trial = &trial{}
			return os.Symlink("/data2/fast", filepath.Join(tablespaces, "16384"))
		}, nil, 0},
		{"a table space, and systemd is busy", func() error { im.confirm(); return nil }, errors.New("busy"), 1},
		{"once more", nil, nil, 1},
		{"nothing new again", nil, nil, 0},
		{"another one, and systemd is busy", func() error { return os.Symlink("/data3/fast", filepath.Join(tablespaces, "16385")) },
			errors.New("busy"), 1},
		{"which is dropped", func() error { return os.Remove(filepath.Join(tablespaces, "16385")) }, nil, 1},
		{"it is copied again", func() error { return errors.Join(os.RemoveAll(tablespaces), os.Remove(version)) }, nil, 0},
	} {
		if step.change != nil {
			if err := step.change(); err != nil {
				t.Fatal(err)
			}
		}
		writes := 0
		last = m.reconcileUnit(t.Context(), last, func(context.Context, string) error { writes++; return step.fails })
		if writes != step.want || (m.n.Problems()["unit"] != "") != (step.fails != nil) {
			t.Errorf("%s: renewed %d times, want %d; problems: %v", step.name, writes, step.want, m.n.Problems())
		}
	}
}

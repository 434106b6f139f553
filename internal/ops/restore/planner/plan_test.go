package planner

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/restoretest"
)

// A rolled-back upgrade leaves two restorable archives of the same major version. A time between the first archive's last WAL and
// the second's first backup must be refused, not replaced by another state.
func TestPlanRecoveryAfterUpgradeRollback(t *testing.T) {
	at := func(clock string) time.Time { return restoretest.Date(t, "2026-12-21 "+clock+":00+00") }
	segment := func(timeline, file uint32) wal.Segment {
		return wal.Segment{Timeline: timeline, File: file}
	}
	backup := func(archive, clock string, timeline, file uint32) pgbackrest.Backup {
		return pgbackrest.Backup{Label: archive, Repo: 1, Full: true, Archive: archive, Start: at(clock),
			Stop: at(clock), From: segment(timeline, file), To: segment(timeline, file)}
	}
	all := restoretest.ListOnlyRepository{
		Backups: []pgbackrest.Backup{backup("15-1", "02:00", 1, 2), backup("17-2", "10:00", 1, 9), backup("15-3", "14:00", 2, 6)},
		Archives: map[string]pgbackrest.Archive{
			"15-1": {Segments: map[wal.Segment]time.Time{
				segment(1, 2): at("02:00"), segment(1, 3): at("06:00"), segment(1, 4): at("09:00"),
			}},
			"15-3": {Segments: map[wal.Segment]time.Time{
				segment(2, 5): at("13:00"), segment(2, 6): at("14:00"), segment(2, 7): at("15:00"),
			}},
		},
	}
	noNewBackup := all // no backup since the rollback
	noNewBackup.Backups = all.Backups[:2]
	for _, tc := range []struct {
		name string
		repo restoretest.ListOnlyRepository
		to   target.Target
		want string
		err  string
	}{
		{"before the upgrade", all, target.Target{At: at("05:00")}, "15-1", ""},
		{"after the way back", all, target.Target{At: at("14:30")}, "15-3", ""},
		{"the newest state", all, target.Target{}, "15-3", ""},
		{"before all backups", all, target.Target{At: at("01:00")}, "", "the oldest time is 2026-12-21 02:00:01+00"},
		{"while the other version ran, before its first backup", all, target.Target{At: at("09:30")}, "",
			"WAL is missing from 2026-12-21 09:00:00+00: choose a time before it"},
		{"while the other version ran", all, target.Target{At: at("10:30")}, "", "the cluster ran PostgreSQL 17 then"},
		{"before the upgrade, without a new backup", noNewBackup, target.Target{At: at("05:00")}, "15-1", ""},
		{"the newest state, without a new backup", noNewBackup, target.Target{}, "", "WAL is missing from 2026-12-21 09:00:00+00"},
	} {
		file := config.File{Name: "n1", Role: cluster.RoleData}
		file.Postgres.BinDir = "/usr/lib/postgresql/15/bin"
		n := node.New(config.Paths{}, file, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
		n.SetWorld(node.World{MajorChangedAt: at("12:00")})
		r := New(n, Sources{Current: func() selection.Repository { return tc.repo }, Restores: firstRestore{}})
		plan, err := r.Plan(t.Context(), tc.to)
		switch {
		case tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err)):
			t.Errorf("%s: %v, want a refusal with %q", tc.name, err, tc.err)
		case tc.err == "" && (err != nil || plan.First().Label != tc.want):
			t.Errorf("%s: %+v, %v, want %s", tc.name, plan.Candidates, err, tc.want)
		}
	}
}

// firstRestore is a running restore that has recorded the segment size, so that planning reads no data directory.
type firstRestore struct{}

func (firstRestore) Forks() []selection.Fork { return nil }
func (firstRestore) SegmentSize() uint64     { return wal.DefaultSegmentSize }

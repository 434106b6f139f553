package backup

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
)

func TestWrongClockDatesNoBackup(t *testing.T) {
	for _, tc := range []struct {
		name          string
		days          map[string]int
		node, wantErr string
	}{
		{"the witness is wrong", map[string]int{"n1": 1, "n2": 1, "w": 21}, "n2", ""},
		{"the primary is wrong", map[string]int{"n1": 21, "n2": 1, "w": 1}, "n2", "clock of n1 is wrong by 20 days"},
		{"the replica is wrong", map[string]int{"n1": 21, "n2": 1, "w": 21}, "n1", "clock of n2 is wrong by 20 days"},
		{"two differ", map[string]int{"n1": 1, "n2": 21}, "n2", ""},
	} {
		o := healthyPair()
		o.clocks = clocks.Survey{Members: 3, Times: map[string]time.Time{}}
		for name, n := range tc.days {
			o.clocks.Times[name] = onDay(n)
		}
		checkError(t, tc.name, decideDating(o.clocks, "n2", "n1"), tc.wantErr)
		if got, err := decideNode(o, ""); got != tc.node {
			t.Errorf("%s: %q takes the backup: %v", tc.name, got, err)
		}
	}
}

func TestStatusIgnoresFutureBackups(t *testing.T) {
	s := summarize(storedSettings{On: true}, parseBackups("F90 F2 F91 I92"), nil, 0, onDay(5))
	if s.Last.Label != "F2" || !s.From.Equal(s.LastFull.RestorableFrom()) || s.Late(onDay(5)) != 3*day {
		t.Errorf("%+v", s)
	}
}

func TestLabelZoneSuitsOlderPeers(t *testing.T) {
	now := time.Now().In(time.FixedZone("west", -8*3600))
	members := []cluster.Member{{Version: api.Version}, {Version: "0.3.0"}}
	if same, mixed := labelZone(members[:1], now), labelZone(members, now); same != 0 || mixed != -8*time.Hour {
		t.Errorf("with one version %s, with two %s", same, mixed)
	}
}

// Each case needs exactly one backup within an hour in which none is scheduled.
func TestSchedulerRecoversFromWrongDates(t *testing.T) {
	for name, tc := range map[string]struct {
		backup, restore time.Duration // their dates, from now
		step, wantFull  bool
	}{
		"a backup in the future":  {backup: 20 * day, restore: -30 * day, wantFull: true},
		"a backup in the past":    {backup: -20 * day, restore: -30 * day, wantFull: true},
		"a restore in the future": {backup: -time.Minute, restore: 30 * time.Minute, wantFull: true},
		"a step of the clock":     {backup: -time.Minute, restore: -30 * day, step: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			engine := &fakeEngine{}
			add := func(full bool, at time.Time) {
				engine.backups = append(engine.backups,
					pgbackrest.Backup{Label: strconv.Itoa(len(engine.backups)), Repo: externalRepo, Full: full, Start: at, Stop: at})
			}
			add(true, time.Now().Add(tc.backup))
			n, b := newNode(t, cluster.RoleData, engine, -1)
			n.SetWorld(node.World{Members: n.World().Members, RestoredAt: time.Now().Add(tc.restore)})
			run := func(_ context.Context, _ *node.Node, _ *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
				add(req.Full, time.Now())
				return api.BackupResult{}, nil
			}
			runner := ops.NewRunner(n, nil, ops.Implement(api.OpBackupNow, 0, nil, run))
			v := storedSettings{On: true, Settings: Settings{At: time.Now().Add(12 * time.Hour).Format("15:04")}}
			var rs repoState
			if tc.step {
				rs.noteClockStep()
			}
			for range 60 {
				b.scheduleRepo(t.Context(), runner, &rs, v)
				time.Sleep(time.Minute)
			}
			if len(engine.backups) != 2 || engine.backups[1].Full != tc.wantFull {
				t.Errorf("%s: %+v", name, engine.backups)
			}
		})
	}
}

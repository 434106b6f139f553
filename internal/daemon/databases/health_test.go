package databases

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/pg/postgres"
)

// reportAfterSamples returns the report after two samples that are some time apart.
func reportAfterSamples(first, second postgres.Probe, h postgres.Health, found postgres.EffectiveSettings) (api.Report, string) {
	e := evidence{checkedAt: time.Now(), settings: found}
	for _, p := range []postgres.Probe{first, second} {
		p.At += time.Hour
		e.recordProbe(p)
		e.health = e.health.next(h, p.At)
	}
	r, problems := e.report("n1", false)
	return api.Report{Postgres: api.PostgresReport{Evidence: r}, Conditions: problems}, strings.Join(problems.Lines(), "\n")
}

func TestPrimaryConditions(t *testing.T) {
	type sample = postgres.Health
	override := func(role, database, value string) postgres.EffectiveSettings {
		return postgres.EffectiveSettings{
			Scoped: []postgres.ScopedSetting{{Role: role, Database: database, Name: readOnlySetting, Value: value}},
		}
	}
	on := []postgres.Setting{{Name: readOnlySetting, Value: "on", InAutoConf: true}}
	for name, c := range map[string]struct {
		h      sample
		found  postgres.EffectiveSettings
		want   string
		blocks bool
	}{
		"fine":             {h: sample{XIDAge: 9e8, Connections: 94, ClientSlots: 100}},
		"old":              {h: sample{XIDAge: 11e8}, want: "1100 million"},
		"wraparound":       {h: sample{XIDAge: 2146e6}, want: "transaction ID", blocks: true},
		"multixacts":       {h: sample{MultiXactAge: 2146e6}, want: "multixact ID", blocks: true},
		"few slots":        {h: sample{Connections: 95, ClientSlots: 100}, want: "95 of 100"},
		"no slots":         {h: sample{Connections: 100, ClientSlots: 100}, want: "100 of 100", blocks: true},
		"stuck commit":     {h: sample{WaitingCommit: "a"}, want: "15 s for the end of a checkpoint", blocks: true},
		"damaged page":     {h: sample{ChecksumFailures: 1}, want: "checksum"},
		"lost slot":        {h: sample{LostSlot: "cdc"}, want: "slot cdc"},
		"read-only server": {found: postgres.EffectiveSettings{Server: on, AlterSystem: on}, want: "ALTER SYSTEM RESET", blocks: true},
		"overridden":       {found: postgres.EffectiveSettings{Server: on, Scoped: override("", "", "of").Scoped}},
		"all roles":        {found: override("", "", "YES"), want: "ALTER ROLE ALL RESET", blocks: true},
		"one role":         {h: sample{Databases: []string{"app"}}, found: override("reports", "app", "on")},
		"one database":     {h: sample{Databases: []string{"app", "archive"}}, found: override("", "archive", "on")},
		"only database": {h: sample{Databases: []string{"app"}}, found: override("", "app", "t"),
			want: `ALTER DATABASE "app" RESET`, blocks: true},
	} {
		later := postgres.Probe{Kind: postgres.Primary, At: 15 * time.Second, SyncWaiting: 1}
		r, got := reportAfterSamples(postgres.Probe{Kind: postgres.Primary}, later, c.h, c.found)
		if _, blocks := r.Conditions.WriteBlocker(); blocks != c.blocks || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, blocks %t; want %q, %t", name, got, blocks, c.want, c.blocks)
		}
	}
	busy := health{}.next(sample{WaitingCommit: "a"}, 0).next(sample{WaitingCommit: "b"}, time.Minute)
	if got := busy.conditions("n1", postgres.Probe{Kind: postgres.Primary, SyncWaiting: 9}); len(got) > 0 {
		t.Errorf("different waiting commits count as stuck: %v", got)
	}
	if got := (health{inodes: 1000}).conditions("n1", postgres.Probe{Kind: postgres.Primary}); len(got) != 1 || !got[0].BlocksWrites {
		t.Errorf("without free inodes: %v", got)
	}
}

func TestStalledReplay(t *testing.T) {
	blocked := postgres.Health{ReplayConflict: true, Blocker: postgres.Session{PID: 42}}
	for name, c := range map[string]struct {
		received, advance uint64
		seconds           int
		h                 postgres.Health
		want              string
	}{
		"idle":            {received: 100, seconds: 999},
		"partial record":  {received: pgdata.WALPageSize, seconds: 999},
		"slow":            {received: 900, advance: 8, seconds: 999},
		"starved briefly": {received: 900, seconds: 30},
		"short conflict":  {received: 900, seconds: 2, h: blocked},
		"stuck":           {received: 900, seconds: 61, want: "stalled for 61 s"},
		"blocked":         {received: 900, seconds: 6, h: blocked, want: "pgha top --node"},
		"pinned buffer":   {received: 900, seconds: 6, h: postgres.Health{ReplayConflict: true}, want: "cursor"},
		"paused":          {received: 900, seconds: 6, h: postgres.Health{ReplayPaused: true}, want: "pg_wal_replay_resume"},
	} {
		first := postgres.Probe{Kind: postgres.Recovery, Streaming: true, ReceivedLSN: c.received, ReplayedLSN: 100}
		second := first
		second.At, second.ReplayedLSN = time.Duration(c.seconds)*time.Second, 100+c.advance
		r, got := reportAfterSamples(first, second, c.h, postgres.EffectiveSettings{})
		if c.want == "" {
			c.seconds = 0
		}
		if !strings.Contains(got, c.want) || r.Postgres.Evidence.ReplayStalled() != c.seconds {
			t.Errorf("%s: %q, %d s; want %q, %d s", name, got, r.Postgres.Evidence.ReplayStalled(), c.want, c.seconds)
		}
	}
}

func TestStoppedCron(t *testing.T) {
	stopped, primary := postgres.Health{CronStopped: true}, postgres.Probe{Kind: postgres.Primary}
	h := health{}.next(stopped, time.Hour)
	if got := h.conditions("n1", primary); len(got) > 0 {
		t.Errorf("a scheduler that may be starting: %v", got)
	}
	if got := h.next(stopped, time.Hour+cronStoppedAfter).conditions("n1", primary); !got.Has(api.CodeCronStopped) {
		t.Errorf("a scheduler that stays away: %v", got)
	}
}

package switchover

import (
	"testing"

	"pgha/internal/pg/patroni"
)

func TestNeedsAppointment(t *testing.T) {
	for name, c := range map[string]struct {
		change func(o *Observation, target *Member)
		want   bool
	}{
		"another replica is in sync": {func(*Observation, *Member) {}, true},
		"no replica is in sync":      {func(o *Observation, _ *Member) { o.Members[1].Sync = false }, false},
		"asynchronous mode":          {func(o *Observation, _ *Member) { o.Async = true }, false},
		"paused":                     {func(o *Observation, _ *Member) { o.Paused = true }, false},
		"in sync already":            {func(_ *Observation, m *Member) { m.Sync = true }, false},
		"remote":                     {func(_ *Observation, m *Member) { m.Remote = true }, false},
		"not streaming":              {func(_ *Observation, m *Member) { m.Streaming = false }, false},
		"lagging":                    {func(_ *Observation, m *Member) { m.LagBytes = MaxAppointLag + 1 }, false},
	} {
		o := Observation{Leader: "n1", Members: append(healthyMembers(), healthyMembers()[1])}
		target := &o.Members[3]
		target.Name, target.Sync = "n3", false
		c.change(&o, target)
		if got := o.NeedsAppointment("n3"); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestAwaitsSyncStandby(t *testing.T) {
	for name, c := range map[string]struct {
		change func(o *Observation, replica *Member)
		want   bool
	}{
		"streaming, and no replica is in sync": {func(*Observation, *Member) {}, true},
		"in sync already":                      {func(_ *Observation, m *Member) { m.Sync = true }, false},
		"asynchronous mode":                    {func(o *Observation, _ *Member) { o.Async = true }, false},
		"paused":                               {func(o *Observation, _ *Member) { o.Paused = true }, false},
		"not streaming":                        {func(_ *Observation, m *Member) { m.Streaming = false }, false},
		"lagging":                              {func(_ *Observation, m *Member) { m.LagBytes = MaxAppointLag + 1 }, false},
	} {
		o := Observation{Leader: "n1", Members: healthyMembers()}
		o.Members[1].Sync = false
		c.change(&o, &o.Members[1])
		for _, target := range []string{"", "n2"} {
			if got := o.awaitsSyncStandby(target); got != c.want {
				t.Errorf("%s, target %q: got %t", name, target, got)
			}
		}
	}
}

func TestCheckAppointed(t *testing.T) {
	for name, c := range map[string]struct {
		isInSyncKey, hasNoSync, want bool
	}{
		"in sync":                          {isInSyncKey: true, want: true},
		"not in sync yet":                  {},
		"in sync, and about to be removed": {isInSyncKey: true, hasNoSync: true},
	} {
		o := Observation{Leader: "n1", Members: healthyMembers()}
		o.Members[1].Sync = c.isInSyncKey
		key := patroni.MemberKey{Name: "n2", Tags: map[string]any{"nosync": c.hasNoSync}}
		if err := checkAppointed(o, key, "n2"); (err == nil) != c.want {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

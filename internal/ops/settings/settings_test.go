package settings

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

func TestPendingReason(t *testing.T) {
	state := func(change func(*api.SettingsState)) api.SettingsState {
		s := api.SettingsState{Rev: 5, HBALoaded: true, Settings: []api.PostgresSetting{
			{Name: "work_mem", Setting: "9216", Shown: "9MB", Source: "configuration file"}, {Name: "max_connections", Setting: "100"},
		}}
		change(&s)
		return s
	}
	wanted := map[string]string{"work_mem": "9216"}
	for _, c := range []struct {
		name   string
		state  api.SettingsState
		wanted map[string]string
		want   string // "" if applied
	}{
		{"taken", state(func(*api.SettingsState) {}), wanted, ""},
		{"an older round", state(func(s *api.SettingsState) { s.Rev = 4 }), wanted, "in progress"},
		{"a part with a problem", state(func(s *api.SettingsState) { s.Rev, s.Problems = 4, []string{"firewall: no"} }),
			wanted, "firewall: no"},
		{"its PostgreSQL is down", state(func(s *api.SettingsState) { s.Settings = nil }), wanted, ""},
		{"it is down, with an override", state(func(s *api.SettingsState) {
			s.Settings = nil
			s.Foreign = []api.ForeignParameter{{Name: "work_mem", Value: "1MB", Where: "ALTER SYSTEM"}}
		}), wanted, "delete its line from postgresql.auto.conf"},
		{"it is down, with the same value", state(func(s *api.SettingsState) {
			s.Settings = nil
			s.Parameters = []patroni.Parameter{{Name: "work_mem", Value: "9MB"}}
			s.Foreign = []api.ForeignParameter{{Name: "work_mem", Value: "9MB", Where: "ALTER SYSTEM"}}
		}), wanted, ""},
		{"an old pg_hba.conf", state(func(s *api.SettingsState) { s.HBALoaded = false }), wanted, "pg_hba.conf"},
		{"an old value", state(func(s *api.SettingsState) { s.Settings[0].Setting, s.Settings[0].Shown = "4096", "4MB" }),
			wanted, "still 4MB"},
		{"a restart to come", state(func(s *api.SettingsState) { s.Settings[1].Pending = true }),
			map[string]string{"max_connections": "200"}, ""},
		{"not told", state(func(s *api.SettingsState) { s.Settings[0].Setting = "(disabled)" }), wanted, ""},
		{"worked out at start", state(func(s *api.SettingsState) { s.Settings[0].Source = "override" }),
			map[string]string{"work_mem": "-1"}, ""},
		{"left to PostgreSQL", state(func(s *api.SettingsState) { s.Settings[0].Context = "postmaster" }),
			map[string]string{"work_mem": "-1"}, ""},
		{"the superuser's own", state(func(s *api.SettingsState) { s.Settings[0].Source = "user" }),
			map[string]string{"work_mem": "1"}, ""},
		{"an extension's", state(func(s *api.SettingsState) { s.Settings[0].Name = "ext.on" }), map[string]string{"ext.on": "true"}, ""},
		{"ALTER SYSTEM", state(func(s *api.SettingsState) {
			s.Settings[0].Setting, s.Settings[0].File = "1", "/data/postgresql.auto.conf"
		}), wanted, "ALTER SYSTEM RESET work_mem"},
		{"unknown to it", state(func(*api.SettingsState) {}), map[string]string{"ext.x": "1"}, ""},
	} {
		if got := pendingReason(c.state, 5, c.wanted, false); c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// If no server responds, validation is left to the postgres binary.
func TestResolveParameters(t *testing.T) {
	up := map[string]api.SettingsState{"n1": {Settings: []api.PostgresSetting{{Name: "DateStyle", Context: "user"}}}, "n2": {}}
	for _, c := range []struct {
		name, parameter string
		states          map[string]api.SettingsState
		want, refusal   string
	}{
		{"known", "datestyle", up, "DateStyle", ""},
		{"unknown", "datestile", up, "", "did you mean postgresql.DateStyle"},
		{"all are down", "datestile", map[string]api.SettingsState{"n1": {}, "n2": {}}, "datestile", ""},
	} {
		p := plan{next: cluster.Settings{Postgres: map[string]string{c.parameter: "iso"}}}
		err := p.resolveParameters([]string{c.parameter}, c.states)
		if c.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: %v, want %q", c.name, err, c.refusal)
			}
		} else if names := p.changedParameters(); err != nil || !slices.Equal(names, []string{c.want}) {
			t.Errorf("%s: it is %q, %v", c.name, names, err)
		}
	}
}

// A rollback reverts everything except the parameters that backups depend on.
func TestPreserveArchiving(t *testing.T) {
	settings := func(postgres, n1 map[string]string) cluster.Settings {
		return cluster.Settings{Postgres: postgres, Nodes: map[string]cluster.NodeSettings{"n1": {Postgres: n1}}}
	}
	p := plan{
		before: settings(map[string]string{"archive_mode": "on", "work_mem": "9MB"}, map[string]string{"jit": "on"}),
		next:   settings(map[string]string{"Archive_Command": "cp %p /x"}, map[string]string{"archive_timeout": "1h", "jit": "off"}),
	}
	document := p
	if err := errors.Join(p.preserveArchiving(false), document.preserveArchiving(true)); err != nil {
		t.Fatal(err)
	}
	want := settings(map[string]string{"archive_mode": "on", "Archive_Command": "cp %p /x"},
		map[string]string{"archive_timeout": "1h", "jit": "off"})
	if diff := cmp.Diff(want, document.next); diff != "" {
		t.Errorf("a document, -want +got:\n%s", diff)
	}
	if diff := cmp.Diff(settings(map[string]string{"archive_mode": "on"}, map[string]string{"jit": "off"}), p.next); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if len(p.Warnings) != 3 || !strings.HasPrefix(p.Warnings[1], "archive_mode is left unchanged") {
		t.Errorf("it says %q", p.Warnings)
	}
	if err := checkArchiveChanges(p.changedParameters(), true); err != nil {
		t.Error(err)
	}
}

// A server that was serving before the change must still serve after it.
func TestOutageReason(t *testing.T) {
	for _, c := range []struct {
		name                 string
		state                api.SettingsState
		wasServing, timedOut bool
		wantPending, want    string
	}{
		{"lets nobody in", api.SettingsState{Rev: 5, Shut: `could not access file "x"`}, true, false, "not answer",
			`n1 rejects all connections with this change: could not access file "x"`},
		{"let nobody in before", api.SettingsState{Rev: 5, Shut: `could not access file "x"`}, false, true, "", ""},
		{"starts again", api.SettingsState{Rev: 5}, true, false, "not answer", ""},
		{"never does", api.SettingsState{Rev: 5, Problems: []string{"postgresql: refused"}}, true, true, "not answer",
			"n1 has not answered since (postgresql: refused)"},
		{"ended for another reason", api.SettingsState{Rev: 4, Shut: "x"}, true, true, "in progress", ""},
		{"serves", api.SettingsState{Rev: 5, HBALoaded: true, Settings: []api.PostgresSetting{{}}}, true, true, "", ""},
	} {
		if got := pendingReason(c.state, 5, nil, c.wasServing); c.wantPending == "" && got != "" || !strings.Contains(got, c.wantPending) {
			t.Errorf("%s: it lacks %q, want %q", c.name, got, c.wantPending)
		}
		p := plan{wasServing: map[string]bool{"n1": c.wasServing}}
		if got := p.outageReason(map[string]api.SettingsState{"n1": c.state}, 5, c.timedOut); c.want == "" && got != "" ||
			!strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestPoolerWarnings(t *testing.T) {
	off, on := cluster.Settings{}, cluster.Settings{Pooler: "session"}
	if got := poolerWarnings(off, on); len(got) != 1 || !strings.Contains(got[0], "currentSchema") {
		t.Errorf("switched on: %q", got)
	}
	withRule := on
	withRule.HBA = []string{"hostssl all shop all cert"}
	if got := poolerWarnings(on, withRule); len(got) != 1 || !strings.Contains(got[0], "direct_port") {
		t.Errorf("a certificate rule with the pooler on: %q", got)
	}
	if got := append(poolerWarnings(on, off), poolerWarnings(on, on)...); len(got) > 0 {
		t.Errorf("switched off, or on already: %q", got)
	}
}

// Rows that are equal on all nodes are merged.
func TestMergeParameters(t *testing.T) {
	node := func(sized, own string, pending bool) api.SettingsState {
		return api.SettingsState{
			Settings: []api.PostgresSetting{{Name: "work_mem", Shown: "4MB", Pending: pending},
				{Name: "jit", Shown: "on"}, {Name: "DateStyle", Shown: "ISO"}},
			Parameters: []patroni.Parameter{
				{Name: "work_mem", Value: "8MB", Origin: patroni.OriginCluster},
				{Name: "shared_buffers", Value: sized, Origin: patroni.OriginSized},
				{Name: "datestyle", Value: own, Origin: patroni.OriginNode},
				{Name: "ssl", Value: "on", Origin: patroni.OriginDefault, Owned: true},
			},
		}
	}
	got := mergeParameters(map[string]api.SettingsState{"n1": node("1GB", "ISO, DMY", true), "n2": node("2GB", "ISO, DMY", false)})
	want := []config.Value{
		{Key: "postgresql.DateStyle", Node: "n1", Value: "ISO, DMY", Where: "node n1"},
		{Key: "postgresql.DateStyle", Node: "n2", Value: "ISO, DMY", Where: "node n2"},
		{Key: "postgresql.jit", Value: "on", Where: "PostgreSQL's default", Quiet: true},
		{Key: "postgresql.shared_buffers", Node: "n1", Value: "1GB", Where: "sized"},
		{Key: "postgresql.shared_buffers", Node: "n2", Value: "2GB", Where: "sized"},
		{Key: "postgresql.ssl", Value: "on", Where: "default", Quiet: true},
		{Key: "postgresql.work_mem", Value: "8MB", Where: "cluster", Restart: []string{"n1"}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

func TestMemoryNeedsRestart(t *testing.T) {
	memory := config.Diff{Key: config.KeyMemory, Node: "n2", New: "2GB"}
	for _, c := range []struct {
		name, file  string
		diff        []config.Diff
		restart, on []string
	}{
		{"memory", "", []config.Diff{memory}, []string{"shared_buffers"}, []string{"n2"}},
		{"both", "", []config.Diff{memory, {Key: "postgresql.shared_buffers"}}, []string{"shared_buffers"}, []string{"n2"}},
		{"ALTER SYSTEM", "/data/postgresql.auto.conf", []config.Diff{memory}, nil, nil},
		{"another setting", "", []config.Diff{{Key: "drain"}}, nil, nil},
	} {
		state := api.SettingsState{Settings: []api.PostgresSetting{{Name: "shared_buffers", Setting: "8192", File: c.file}}}
		states := map[string]api.SettingsState{"n1": state, "n2": state}
		p := plan{SettingsPlan: api.SettingsPlan{Diff: c.diff}, contexts: map[string]string{"shared_buffers": "postmaster"},
			wanted: map[string]map[string]string{"n1": {"shared_buffers": "8192"}, "n2": {"shared_buffers": "65536"}}}
		p.recordRestarts(p.triedParameters(states), states)
		if !slices.Equal(p.Restart, c.restart) || !slices.Equal(p.On, c.on) {
			t.Errorf("%s: %v needs a restart on %v", c.name, p.Restart, p.On)
		}
	}
}

func TestLogLanguageWarnings(t *testing.T) {
	for locale, want := range map[string]int{"": 0, "C": 0, "C.UTF-8": 0, "en_GB.utf8": 0, "de_DE.UTF-8": 1, "cs_CZ": 1} {
		next := cluster.Settings{Postgres: map[string]string{"lc_messages": locale}}
		if got := logLanguageWarnings(cluster.Settings{}, next); len(got) != want {
			t.Errorf("%q: got %q", locale, got)
		}
		if got := logLanguageWarnings(next, next); got != nil {
			t.Errorf("%q is unchanged, but got %q", locale, got)
		}
	}
}

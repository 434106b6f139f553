//go:build integration || full

package postgres

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestReadSettings(t *testing.T) {
	s := newServer(t) // sets fsync = off in postgresql.auto.conf
	s.ctl(t, "start")
	names := []string{"fsync", "synchronous_commit", "ignore_invalid_pages"}
	conn, _ := s.session(t)
	read := func() EffectiveSettings {
		t.Helper()
		e, err := ReadSettings(t.Context(), conn, names)
		must.Succeed(t, err)
		return e
	}
	value := func(settings []Setting, name string) (Setting, bool) {
		i := slices.IndexFunc(settings, func(s Setting) bool { return s.Name == name })
		if i < 0 {
			return Setting{}, false
		}
		return settings[i], true
	}
	e := read()
	want := []Setting{{Name: "fsync", Value: "off"}, {Name: "ignore_invalid_pages", Value: "off"},
		{Name: "synchronous_commit", Value: "on"}}
	if diff := cmp.Diff(want, e.Server); diff != "" || len(e.Scoped) > 0 {
		t.Errorf("%s, of their own: %+v", diff, e.Scoped)
	}
	if got, _ := value(e.AlterSystem, "fsync"); !got.InAutoConf {
		t.Errorf("ALTER SYSTEM has set %+v", e.AlterSystem)
	}

	// The querying role's override must not be reported as server-wide.
	for _, sql := range []string{
		"ALTER ROLE postgres SET synchronous_commit = local",
		`CREATE ROLE "Ba tch" LOGIN`, `ALTER ROLE "Ba tch" SET Synchronous_Commit = FALSE`,
		"CREATE ROLE nologin", "ALTER ROLE nologin SET synchronous_commit = off",
		`CREATE DATABASE "x'y"`, `ALTER DATABASE "x'y" SET synchronous_commit = remote_write`,
		`ALTER ROLE "Ba tch" IN DATABASE "x'y" SET synchronous_commit = on`, "ALTER ROLE postgres SET work_mem = '5MB'",
		"ALTER ROLE ALL SET synchronous_commit = off",
		"ALTER SYSTEM SET ignore_invalid_pages = on", "ALTER SYSTEM RESET fsync",
		`CREATE SUBSCRIPTION "Mo ve" CONNECTION 'host=/nonexistent' PUBLICATION p WITH (connect = false)`,
		"CREATE SUBSCRIPTION off CONNECTION 'host=/nonexistent' PUBLICATION p WITH (connect = false)",
		`ALTER SUBSCRIPTION "Mo ve" ENABLE`,
	} {
		s.exec(t, sql)
	}
	conn, _ = s.session(t)
	e = read()
	if got, _ := value(e.Server, "synchronous_commit"); got.Value != "on" {
		t.Errorf("synchronous_commit of all is %+v", got)
	}
	scoped := []ScopedSetting{
		{"", "", "synchronous_commit", "off"},
		{"", "x'y", "synchronous_commit", "remote_write"},
		{"Ba tch", "", "synchronous_commit", "false"},
		{"Ba tch", "x'y", "synchronous_commit", "on"},
		{"postgres", "", "synchronous_commit", "local"},
	}
	if diff := cmp.Diff(scoped, e.Scoped); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]Subscription{{"postgres", "Mo ve", "off"}}, e.Subscriptions); diff != "" {
		t.Error(diff)
	}
	if got, ok := value(e.AlterSystem, "fsync"); !ok || got.InAutoConf || got.Value != "off" {
		t.Errorf("what was reset and is still in force: %+v", got)
	}
	if got, _ := value(e.AlterSystem, "ignore_invalid_pages"); !got.InAutoConf || got.Value != "on" {
		t.Errorf("what comes with the next restart: %+v", got)
	}

	w := New(s.config(t))
	before := w.ProbeNow(t.Context())
	s.exec(t, "SELECT pg_reload_conf()")
	wait.Until(t, "the watcher to see that the configuration was read again",
		func() bool { return w.ProbeNow(t.Context()).ConfigLoadedAt.After(before.ConfigLoadedAt) })
	if before.ConfigLoadedAt.IsZero() || time.Since(before.ConfigLoadedAt) > time.Hour {
		t.Errorf("loaded at %s", before.ConfigLoadedAt)
	}
	wait.Until(t, "the reset to be in force", func() bool {
		got, _ := value(read().Server, "fsync")
		return got.Value == "on"
	})
	if got, _ := value(read().Server, "ignore_invalid_pages"); got.Value != "off" || !got.PendingRestart {
		t.Errorf("what waits for a restart: %+v", got)
	}
}

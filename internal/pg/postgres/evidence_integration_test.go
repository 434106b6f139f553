//go:build integration || full

package postgres

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestLook(t *testing.T) {
	s := newServer(t) // whose fsync is off, by a line that ALTER SYSTEM could have written
	s.ctl(t, "start")
	names := []string{"fsync", "synchronous_commit", "ignore_invalid_pages"}
	conn, _ := s.session(t)
	look := func() Evidence {
		t.Helper()
		e, err := Look(t.Context(), conn, names)
		must(t, err)
		return e
	}
	value := func(settings []Setting, name string) (Setting, bool) {
		i := slices.IndexFunc(settings, func(s Setting) bool { return s.Name == name })
		if i < 0 {
			return Setting{}, false
		}
		return settings[i], true
	}
	e := look()
	want := []Setting{{Name: "fsync", Value: "off"}, {Name: "ignore_invalid_pages", Value: "off"}, {Name: "synchronous_commit", Value: "on"}}
	if diff := cmp.Diff(want, e.Server); diff != "" || len(e.Own) > 0 {
		t.Errorf("%s, of their own: %+v", diff, e.Own)
	}
	if got, _ := value(e.System, "fsync"); !got.Written {
		t.Errorf("ALTER SYSTEM has set %+v", e.System)
	}

	// The role that asks has a value of its own, which is not everybody's.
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
	e = look()
	if got, _ := value(e.Server, "synchronous_commit"); got.Value != "on" {
		t.Errorf("synchronous_commit of all is %+v", got)
	}
	own := []OwnSetting{
		{"", "", "synchronous_commit", "off"},
		{"", "x'y", "synchronous_commit", "remote_write"},
		{"Ba tch", "", "synchronous_commit", "false"},
		{"Ba tch", "x'y", "synchronous_commit", "on"},
		{"postgres", "", "synchronous_commit", "local"},
	}
	if diff := cmp.Diff(own, e.Own); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]Subscription{{"postgres", "Mo ve", "off"}}, e.Subscriptions); diff != "" {
		t.Error(diff)
	}
	if got, ok := value(e.System, "fsync"); !ok || got.Written || got.Value != "off" {
		t.Errorf("what was reset and is still in force: %+v", got)
	}
	if got, _ := value(e.System, "ignore_invalid_pages"); !got.Written || got.Value != "on" {
		t.Errorf("what comes with the next restart: %+v", got)
	}

	w := New(s.config(t))
	before := w.Now(t.Context())
	s.exec(t, "SELECT pg_reload_conf()")
	waitFor(t, "the watcher to see that the configuration was read again", func() bool { return w.Now(t.Context()).Loaded.After(before.Loaded) })
	if before.Loaded.IsZero() || time.Since(before.Loaded) > time.Hour {
		t.Errorf("loaded at %s", before.Loaded)
	}
	waitFor(t, "the reset to be in force", func() bool {
		got, _ := value(look().Server, "fsync")
		return got.Value == "on"
	})
	if got, _ := value(look().Server, "ignore_invalid_pages"); got.Value != "off" || !got.Pending {
		t.Errorf("what waits for a restart: %+v", got)
	}
}

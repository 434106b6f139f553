package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

func TestDecideEnable(t *testing.T) {
	const conf = "/pgbackrest.conf"
	const released = "/usr/bin/timeout 15 /usr/bin/pgbackrest --config=" + conf + " --stanza=main archive-push %p"
	for _, tc := range []struct {
		name, leader string
		archiving    archiveSettings
		want         string
	}{
		{"a new cluster", "n1", archiveSettings{Mode: "on", Command: "/bin/true"}, ""},
		{"no command", "n1", archiveSettings{Mode: "on"}, ""},
		{"once more", "n1", archiveSettings{Mode: "on", Command: pgbackrest.PushCommand(conf)}, ""},
		{"a primary of the released version", "n1", archiveSettings{Mode: "on", Command: released}, ""},
		{"another configuration", "n1", archiveSettings{Mode: "on", Command: pgbackrest.PushCommand("/other")}, "another tool"},
		{"no primary", "", archiveSettings{Mode: "on"}, "no primary"},
		{"a cluster of before", "n1", archiveSettings{Mode: "off"}, "repeat the command with --restart"},
		{"replicas archive too", "n1", archiveSettings{Mode: "always", Command: "/bin/true"}, "archive_mode is always"},
		{"somebody's command", "n1", archiveSettings{Mode: "on", Command: "cp %p /x"},
			"another tool archives the WAL (archive_command is cp %p /x)"},
		{"somebody's library", "n1", archiveSettings{Mode: "on", Library: "basic_archive"}, "archive_library is basic_archive"},
	} {
		checkError(t, tc.name, decideEnable(tc.leader, tc.archiving, conf), tc.want)
	}
}

func TestApplyRequest(t *testing.T) {
	now, before := time.Date(2026, 12, 7, 2, 0, 0, 0, time.UTC), time.Date(2026, 12, 1, 2, 0, 0, 0, time.UTC)
	azure := storedSettings{On: true, Settings: Settings{Store: "azure://acme/backups", KeepDays: 30},
		Secrets: Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "k"}}, Since: before}
	off := azure
	off.On = false
	for _, tc := range []struct {
		name      string
		before    storedSettings
		req       api.BackupOnRequest
		unchanged bool
		key       string
		since     time.Time
		wantErr   string
	}{
		{"the first", storedSettings{}, api.BackupOnRequest{Store: "file:///mnt/store"}, false, "", now, ""},
		{"once more", azure, api.BackupOnRequest{Store: "azure://acme/backups"}, true, "k", before, ""},
		{"another key", azure, api.BackupOnRequest{Store: "azure://acme/backups", Key: "new"}, false, "new", before, ""},
		{"a connection string", azure, api.BackupOnRequest{Store: "azure://acme/backups", Key: "A=b;AccountKey=new"},
			false, "new", before, ""},
		{"a SAS without delete", azure, api.BackupOnRequest{Store: "azure://acme/backups", Key: "sp=rwl&sig=x"},
			false, "", before, "to delete"},
		{"an impossible time", azure, api.BackupOnRequest{Store: "azure://acme/backups", At: "25:00"}, false, "k", before, "as 02:00"},
		{"after they were off", off, api.BackupOnRequest{Store: "azure://acme/backups"}, false, "k", now, ""},
		{"another store", azure, api.BackupOnRequest{Store: "file:///mnt/store"}, false, "", now, ""},
		{"a store without a key", azure, api.BackupOnRequest{Store: "azure://other/backups"}, false, "", now, "--key-file"},
		{"the nodes' own disks", storedSettings{}, api.BackupOnRequest{}, false, "", now, ""},
		{"the same, after a store", off, api.BackupOnRequest{}, false, "", now, ""},
		{"no store, while there is one", azure, api.BackupOnRequest{At: "03:00"}, false, "", now,
			"backups are kept in azure://acme/backups"},
		{"what is no store", storedSettings{}, api.BackupOnRequest{Store: "ftp://x"}, false, "", now, "a repository URL is"},
	} {
		next, unchanged, err := tc.before.applyRequest(tc.req, now)
		checkError(t, tc.name, err, tc.wantErr)
		if err != nil {
			continue
		}
		if unchanged != tc.unchanged || next.Secrets.Key.Secret != tc.key || !next.Since.Equal(tc.since) || !next.On {
			t.Errorf("%s: %+v, same %v", tc.name, next, unchanged)
		}
		if next.Secrets.Passphrase != tc.before.Secrets.Passphrase {
			t.Errorf("%s: the passphrase cannot be changed", tc.name)
		}
		if next.Settings.KeepDays != tc.before.Settings.KeepDays {
			t.Errorf("%s: a setting is lost", tc.name)
		}
	}
}

func TestIsKeyChangeOnly(t *testing.T) {
	v := storedSettings{On: true, Settings: Settings{Store: "azure://acme/backups"},
		Secrets: Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "k"}}, KeyShown: time.Now()}
	off := v
	off.On = false
	for _, tc := range []struct {
		name   string
		before storedSettings
		req    api.BackupOnRequest
		want   bool
	}{
		{"another key", v, api.BackupOnRequest{Store: "azure://acme/backups", Key: "new"}, true},
		{"the same key", v, api.BackupOnRequest{Store: "azure://acme/backups", Key: "k"}, false},
		{"another time too", v, api.BackupOnRequest{Store: "azure://acme/backups", Key: "new", At: "03:00"}, false},
		{"another store", v, api.BackupOnRequest{Store: "azure://acme/others", Key: "new"}, false},
		{"they were off", off, api.BackupOnRequest{Store: "azure://acme/backups", Key: "new"}, false},
	} {
		next, _, err := tc.before.applyRequest(tc.req, time.Now())
		must.Succeed(t, err)
		if got := tc.before.isKeyChangeOnly(next); got != tc.want {
			t.Errorf("%s: %t", tc.name, got)
		}
	}
}

func TestSummarize(t *testing.T) {
	now := time.Date(2026, 12, 8, 12, 0, 0, 0, time.UTC) // a Tuesday
	at := func(day, hour int) time.Time { return time.Date(2026, 12, day, hour, 0, 0, 0, time.UTC) }
	backups := []pgbackrest.Backup{
		{Label: "before", Full: true, Start: at(1, 2), Stop: at(1, 3)},
		{Label: "full", Full: true, Start: at(6, 2), Stop: at(6, 3)},
		{Label: "incremental", Start: at(7, 2), Stop: at(7, 3)},
	}
	v := storedSettings{On: true, Settings: Settings{Store: "file:///mnt/store"}, Since: at(5, 0)}
	s := summarize(v, backups, nil, 0, now)
	if !s.From.Equal(at(6, 3).Add(time.Second)) || s.LastFull.Label != "full" ||
		s.Last.Label != "incremental" || !s.Next.Equal(at(9, 2)) || s.NextFull {
		t.Errorf("got %+v", s)
	}
	if s := summarize(v, backups[:1], nil, 0, now); s.LastFull != nil || !s.From.IsZero() {
		t.Errorf("a backup from before a pause counts: %+v", s)
	}
	if s := summarize(v, backups, nil, 0, at(12, 12)); !s.NextFull || !s.Next.Equal(at(13, 2)) {
		t.Errorf("the next full one: %+v", s)
	}
}

func TestArchiveBacklog(t *testing.T) {
	dir := t.TempDir()
	status := filepath.Join(dir, "pg_wal", "archive_status")
	if err := os.MkdirAll(status, 0o700); err != nil {
		t.Fatal(err)
	}
	old := time.Now().Add(-time.Hour).Truncate(time.Second)
	for _, name := range []string{"000000010000000000000001.done", "000000010000000000000002.done",
		"000000010000000000000003.ready", "000000010000000000000004.ready", "00000002.history.done"} {
		path := filepath.Join(status, name)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(name, "000000010000000000000003") {
			if err := os.Chtimes(path, old, old); err != nil {
				t.Fatal(err)
			}
		}
	}
	r, err := ArchiveBacklog(dir)
	if err != nil || r.Waiting != 2 || !r.Since.Equal(old) || r.Last != "000000010000000000000002" {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestAptErrorLine(t *testing.T) {
	for text, want := range map[string]string{
		"install pgBackRest: Reading package lists...\nE: Unable to locate package pgbackrest\npgha: install pgbackrest: exit status 100:\nE: Unable": "Unable to locate package pgbackrest",
		"install pgBackRest: there is no apt-get": "install pgBackRest: there is no apt-get",
		"": "",
	} {
		if got := aptErrorLine(text); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

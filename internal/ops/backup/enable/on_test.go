package enable

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/ops/backup/scheduler"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/errtest"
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
		errtest.Check(t, tc.name, decideEnable(tc.leader, tc.archiving, conf), tc.want)
	}
}

func TestApplyRequest(t *testing.T) {
	now, before := time.Date(2026, 12, 7, 2, 0, 0, 0, time.UTC), time.Date(2026, 12, 1, 2, 0, 0, 0, time.UTC)
	azure := settings.Stored{On: true, Settings: settings.Settings{Store: "azure://acme/backups", KeepDays: 30},
		Secrets: settings.Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "k"}}, Since: before}
	off := azure
	off.On = false
	for _, tc := range []struct {
		name      string
		before    settings.Stored
		req       api.BackupOnRequest
		unchanged bool
		key       string
		since     time.Time
		wantErr   string
	}{
		{"the first", settings.Stored{}, api.BackupOnRequest{Store: "file:///mnt/store"}, false, "", now, ""},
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
		{"the nodes' own disks", settings.Stored{}, api.BackupOnRequest{}, false, "", now, ""},
		{"the same, after a store", off, api.BackupOnRequest{}, false, "", now, ""},
		{"no store, while there is one", azure, api.BackupOnRequest{At: "03:00"}, false, "", now,
			"backups are kept in azure://acme/backups"},
		{"what is no store", settings.Stored{}, api.BackupOnRequest{Store: "ftp://x"}, false, "", now, "a repository URL is"},
	} {
		next, unchanged, err := applyRequest(tc.before, tc.req, now)
		errtest.Check(t, tc.name, err, tc.wantErr)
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
	v := settings.Stored{On: true, Settings: settings.Settings{Store: "azure://acme/backups"},
		Secrets: settings.Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "k"}}, KeyShown: time.Now()}
	off := v
	off.On = false
	for _, tc := range []struct {
		name   string
		before settings.Stored
		req    api.BackupOnRequest
		want   bool
	}{
		{"another key", v, api.BackupOnRequest{Store: "azure://acme/backups", Key: "new"}, true},
		{"the same key", v, api.BackupOnRequest{Store: "azure://acme/backups", Key: "k"}, false},
		{"another time too", v, api.BackupOnRequest{Store: "azure://acme/backups", Key: "new", At: "03:00"}, false},
		{"another store", v, api.BackupOnRequest{Store: "azure://acme/others", Key: "new"}, false},
		{"they were off", off, api.BackupOnRequest{Store: "azure://acme/backups", Key: "new"}, false},
	} {
		next, _, err := applyRequest(tc.before, tc.req, time.Now())
		must.Succeed(t, err)
		if got := isKeyChangeOnly(tc.before, next); got != tc.want {
			t.Errorf("%s: %t", tc.name, got)
		}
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

func TestDecideAutoEnable(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name  string
		state autoEnableState
		want  bool
	}{
		{"the second node has joined", autoEnableState{pending: true, joined: 2, synced: true}, true},
		{"it follows not yet", autoEnableState{pending: true, joined: 2}, false},
		{"there is one node", autoEnableState{pending: true, joined: 1, synced: true}, false},
		{"nobody has asked for it, or an operator has decided", autoEnableState{joined: 2, synced: true}, false},
		{"there was no room a minute ago", autoEnableState{pending: true, joined: 2, synced: true,
			attempts: autoEnableAttempts{lastAttempt: now.Add(-time.Minute), consecutiveFailures: 5}}, false},
		{"there was none a while ago", autoEnableState{pending: true, joined: 2, synced: true,
			attempts: autoEnableAttempts{lastAttempt: now.Add(-scheduler.RetryDelay(0)), consecutiveFailures: 5}}, true},
	} {
		if got := decideAutoEnable(tc.state, now); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

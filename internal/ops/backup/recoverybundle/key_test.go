package recoverybundle

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

func TestRecoveryKey(t *testing.T) {
	k := RecoveryKey{"azure://acme/backups/pg", "5c2d4d4e-7c2f-4d0c-9d5e-0d8f6f7a1b2c",
		settings.Secrets{Passphrase: "open sesame", Key: pgbackrest.Key{ID: "me", Secret: "a2V5"}}, []byte("state"), false}
	text := k.String()
	var wrapped strings.Builder
	for line := range slices.Chunk([]byte(text), 76) {
		wrapped.Write(append(line, "\r\n"...))
	}
	for name, form := range map[string]string{
		"alone": text, "in a file": "the key of main:\n\n  " + text + "  \n",
		"as a mail has it": "the key:\r\n" + wrapped.String() + "keep it well\r\n",
	} {
		if got, err := ParseRecoveryKey(form); err != nil || !reflect.DeepEqual(got, k) {
			t.Errorf("%s: read as %+v, %v", name, got, err)
		}
	}
	for form, want := range map[string]string{
		"": "not a recovery key", "pgha1_abc": "not a recovery key", text[:len(text)-1]: "incomplete or mistyped",
		keyPrefix:             "incomplete or mistyped",
		text[:40] + text[41:]: "incomplete or mistyped", "pgharecovery2_abc": "another version",
	} {
		_, err := ParseRecoveryKey(form)
		if err == nil || !strings.Contains(err.Error(), want) || len(form) > 20 && strings.Contains(err.Error(), form[20:]) {
			t.Errorf("%.30q: %v, want %q", form, err, want)
		}
	}
}

func TestRecoveryKeyMovedTo(t *testing.T) {
	const s3, azure = "s3://acme?region=west", "azure://acme/backups"
	for _, c := range []struct {
		from, to   string
		hasKey, ok bool
	}{
		{s3, "s3://copy/pg?region=east", false, true},
		{s3, "s3://acme?endpoint=other.example&region=west", false, false},
		{s3, "file:///mnt/copy", false, true},
		{azure, "azure://acme/copy", false, true},
		{azure, "azure://other/backups", false, false},
		{"file:///mnt/backups", s3, false, false},
		{"file:///mnt/backups", s3, true, true},
		{s3, "", true, false},
	} {
		k := RecoveryKey{Store: c.from, Secrets: settings.Secrets{Key: pgbackrest.Key{Secret: "a2V5"}}}
		got, err := k.MovedTo(c.to, c.hasKey)
		if (err == nil) != c.ok || c.ok && (got.Store != c.to || (got.Secrets.Key.Secret == "") != strings.HasPrefix(c.to, "file:")) {
			t.Errorf("%s to %s: %s, %v", c.from, c.to, got.Store, err)
		}
	}
}

func TestSettingsAfterTotalLoss(t *testing.T) {
	now, never := time.Unix(1e9, 0), time.Time{}
	k := RecoveryKey{Store: "s3://a", Secrets: settings.Secrets{Key: pgbackrest.Key{Secret: "one"}}}
	stored := func(store, secret string, shown time.Time) settings.Stored {
		return settings.Stored{Settings: settings.Settings{Store: store},
			Secrets: settings.Secrets{Key: pgbackrest.Key{Secret: secret}}, KeyShown: shown}
	}
	for name, c := range map[string]struct {
		edited       bool
		before, want settings.Stored
	}{
		"current recovery key":  {false, stored("s3://a", "one", never), stored("s3://a", "one", now)},
		"outdated recovery key": {false, stored("s3://a", "two", never), stored("s3://a", "two", never)},
		"moved repository":      {true, stored("s3://b", "two", now), stored("s3://a", "one", never)},
	} {
		if got := k.restoredSettings(c.before, c.edited, now); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestRecoveryReplacesIdentityOfFormerRepositories(t *testing.T) {
	lost, key := settings.Secrets{Key: pgbackrest.IdentityKey("lost")}, settings.Secrets{Key: pgbackrest.Key{Secret: "a2V5"}}
	k := RecoveryKey{Secrets: settings.Secrets{Key: pgbackrest.IdentityKey("new")}}
	before := settings.Stored{Secrets: lost, Former: [settings.MaxFormerRepos]settings.Location{{Secrets: lost}, {Secrets: key}}}
	got := k.restoredSettings(before, true, time.Now())
	if got.Secrets != k.Secrets || got.Former[0].Secrets != k.Secrets || got.Former[1].Secrets != key {
		t.Errorf("got %+v", got)
	}
}

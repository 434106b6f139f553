package enable

import (
	"fmt"
	"testing"
	"testing/synctest"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

func TestDecideProbeLevel(t *testing.T) {
	a, b := settings.Settings{Store: "azure://acme/aaa"}, settings.Settings{Store: "azure://acme/bbb"}
	for name, tc := range map[string]struct {
		before, next settings.Stored
		want         probeLevel
	}{
		"own disks":          {settings.Stored{}, settings.Stored{}, probeNone},
		"first repository":   {settings.Stored{}, settings.Stored{Settings: a}, probeSmallBackup},
		"on again":           {settings.Stored{Settings: a}, settings.Stored{Settings: a}, probeSmallBackup},
		"from own disks":     {settings.Stored{On: true}, settings.Stored{Settings: a}, probeFullBackup},
		"another repository": {settings.Stored{On: true, Settings: a}, settings.Stored{Settings: b}, probeFullBackup},
		"archiving paused":   {settings.Stored{On: true, Paused: true, Settings: a}, settings.Stored{Settings: b}, probeSmallBackup},
		"another key": {settings.Stored{On: true, Settings: a},
			settings.Stored{Settings: a, Secrets: settings.Secrets{Key: pgbackrest.Key{Secret: "k"}}}, probeAccess},
		"shorter retention": {settings.Stored{On: true, Settings: a},
			settings.Stored{Settings: settings.Settings{Store: a.Store, KeepDays: 1}}, probeNone},
	} {
		if got := decideProbeLevel(tc.before, tc.next); got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}

func TestFirstPassphrase(t *testing.T) {
	derive := func(key byte) string {
		passphrase, err := firstPassphrase(&node.Node{EncryptionKey: &cluster.SealingKey{key}})
		must.Succeed(t, err)
		return passphrase
	}
	if first, repeated, other := derive(1), derive(1), derive(2); first != repeated || first == other {
		t.Errorf("first attempt %s, second attempt %s, another cluster %s", first, repeated, other)
	}
}

func TestRetryWhileLocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tc := range []struct {
			code, failures int
			wantErr        bool
		}{{pgbackrest.CodeLocked, 3, false}, {pgbackrest.CodeLocked, 1000, true}, {1, 1, true}} {
			calls := 0
			err := retryWhileLocked(t.Context(), func() error {
				if calls++; calls > tc.failures {
					return nil
				}
				return fmt.Errorf("cannot make a backup: %w", &pgbackrest.Error{Code: tc.code})
			})
			if (err != nil) != tc.wantErr {
				t.Errorf("%+v: got %v after %d calls", tc, err, calls)
			}
		}
	})
}

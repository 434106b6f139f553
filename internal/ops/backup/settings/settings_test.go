package settings

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"pgha/tests/kit/must"

	"pgha/tests/kit/errtest"
)

func TestSettings(t *testing.T) {
	for _, tc := range []struct {
		settings  Settings
		retention int
		wantErr   string
	}{
		{Settings{}, 3, ""},
		{Settings{Store: "file:///mnt/nfs"}, 14, ""},
		{Settings{Store: "azure://acme/backups", At: "23:59", Full: "sun, wed", KeepDays: 30, From: "primary"}, 30, ""},
		{Settings{Store: "ftp://x"}, 14, "a repository URL is"},
		{Settings{At: "2 o'clock"}, 3, "02:00"},
		{Settings{At: "24:00"}, 3, "24:00"},
		{Settings{Full: "sunday"}, 3, "sunday"},
		{Settings{KeepDays: -1}, -1, "not -1"},
		{Settings{From: "n1"}, 3, `"n1"`},
	} {
		errtest.Check(t, fmt.Sprintf("%+v", tc.settings), tc.settings.Validate(), tc.wantErr)
		if got := tc.settings.RetentionDays(); got != tc.retention {
			t.Errorf("%+v: kept for %d days, want %d", tc.settings, got, tc.retention)
		}
	}
}

func TestOverridesArchiving(t *testing.T) {
	for _, tc := range []struct {
		parameters map[string]string
		want       bool
	}{
		{nil, false},
		{map[string]string{"archive_mode": "on", "archive_command": "/bin/true", "archive_timeout": "30"}, false},
		{map[string]string{"archive_mode": "on", "Archive_Command": "cp %p /srv"}, true},
		{map[string]string{"archive_library": "basic_archive"}, true},
		{map[string]string{"archive_mode": "off"}, true},
	} {
		if got := overridesArchiving(tc.parameters); got != tc.want {
			t.Errorf("%v: %v", tc.parameters, got)
		}
	}
}

func TestFormerRepositories(t *testing.T) {
	for steps, want := range map[string]string{
		"off": "", "a": "", "a a": "", "a off": "a", "a off a": "", "a off b": "a", "a b c": "b a", "a b a": "b", "a b off": "b a",
		"disks a": "disks", "disks off": "disks", "disks a off disks": "a",
		"a disks b": "disks a", "a b c d e f g h i j": "i h g f e d c b",
	} {
		var v Stored
		for _, step := range strings.Fields(steps) {
			next := v
			if next.On = step != "off"; step == "disks" {
				next.Settings.Store, next.Disks = "", [LocalRepoCount]string{"n1", "n2"}
			} else if next.On {
				next.Settings.Store, next.Secrets.Key.Secret = step, step
			}
			next.Former = DecideFormer(v, next)
			v = next
		}
		var got []string
		for _, l := range v.FormerRepos() {
			if got = append(got, cmp.Or(l.Settings.Store, "disks")); l.Secrets.Key.Secret != l.Settings.Store {
				t.Errorf("%s: wrong key in %+v", steps, l)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %q", steps, got, want)
		}
	}
}

// Other versions of pgha read this JSON from etcd.
func TestStoredKeepsItsFormat(t *testing.T) {
	v := Stored{On: true, Former: [MaxFormerRepos]Location{{Disks: [LocalRepoCount]string{"n1", "n2"}, Remote: true}}}
	data, err := json.Marshal(v)
	must.Succeed(t, err)
	const wantEnd = `"since":"0001-01-01T00:00:00Z","former":[{"disks":["n1","n2"]},{},{},{},{},{},{},{}]}`
	if !strings.HasSuffix(string(data), wantEnd) {
		t.Errorf("the settings are stored as %s, want the end %s", data, wantEnd)
	}
}

package main

import (
	"testing"

	"pgha/api"
)

func TestIsFirstBackupOver(t *testing.T) {
	for name, tc := range map[string]struct {
		backups *api.Backups
		want    bool
	}{
		"not reported": {nil, false},
		"pending":      {&api.Backups{Awaited: true}, false},
		"running":      {&api.Backups{On: true}, false},
		"complete":     {&api.Backups{On: true, LastFull: &api.Backup{}}, true},
		"cannot start": {&api.Backups{Awaited: true, Problem: "not enough free space"}, true},
	} {
		if got := isFirstBackupOver(api.Status{Backups: tc.backups}); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}

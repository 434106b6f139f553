package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/pg/pgbackrest"
)

func TestParseRepoKey(t *testing.T) {
	for _, tc := range []struct {
		text       string
		kind       pgbackrest.Kind
		id, secret string
		wantErr    string
	}{
		{"a2V5", pgbackrest.Azure, "", "a2V5", ""},
		{"sv=1&sig=a:b", pgbackrest.Azure, "", "sv=1&sig=a:b", ""},
		{"ID:se/cret", pgbackrest.S3, "ID", "se/cret", ""},
		{"", pgbackrest.S3, "", "", ""},
		{"secret", pgbackrest.S3, "", "", "ID:SECRET"},
		{"one\ntwo", pgbackrest.Azure, "", "", "one line"},
	} {
		id, secret, err := parseRepoKey(tc.text, tc.kind)
		if tc.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), tc.wantErr) || strings.Contains(err.Error(), tc.text) {
				t.Errorf("%q: %v", tc.text, err)
			}
			continue
		}
		if err != nil || id != tc.id || secret != tc.secret {
			t.Errorf("%q: %q, %q, %v", tc.text, id, secret, err)
		}
	}
}

func TestAzureKeyFromPowerShell(t *testing.T) {
	const token = "sp=rwld&sig=c2VjcmV0"
	utf16 := []byte{0xff, 0xfe}
	for _, c := range []byte("https://acme.example/pg?" + token + "\r\n") {
		utf16 = append(utf16, c, 0)
	}
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, utf16, 0o600); err != nil {
		t.Fatal(err)
	}
	text, err := readRepoKey(t.Context(), file, pgbackrest.Azure)
	if err != nil {
		t.Fatal(err)
	}
	if _, secret, err := parseRepoKey(text, pgbackrest.Azure); secret != token || err != nil {
		t.Errorf("got %q, %v", secret, err)
	}
	if _, err := readRepoKey(t.Context(), token, pgbackrest.Azure); err == nil || strings.Contains(err.Error(), token) {
		t.Errorf("a key in place of the file name: %v", err)
	}
}

func TestArchiveChanges(t *testing.T) {
	mode, command := config.Value{Key: "postgresql.archive_mode", Value: "off", Quiet: true},
		config.Value{Key: "postgresql.archive_command", Value: "(disabled)", Quiet: true}
	on, pendingRestart, custom := config.Value{Key: mode.Key, Value: "on"},
		config.Value{Key: mode.Key, Value: "on", Restart: []string{"n1"}}, config.Value{Key: command.Key, Value: "cp %p /x"}
	for _, tc := range []struct {
		name    string
		current []config.Value
		want    string
	}{
		{"a cluster of before", []config.Value{command, mode}, "[{postgresql.archive_mode on } {postgresql.archive_command /bin/true }]"},
		{"a new one", []config.Value{command, on}, "[]"},
		{"a restart is due", []config.Value{custom, pendingRestart}, "[{postgresql.archive_mode on }]"},
		{"somebody's command", []config.Value{custom, mode}, "[{postgresql.archive_mode on }]"},
	} {
		if got := fmt.Sprint(archiveChanges(tc.current)); got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}

func TestPrintBackups(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name string
		b    api.Backups
		want []string
	}{
		{"never", api.Backups{}, []string{"Backups  none: pgha backup on enables them"}},
		{"off", api.Backups{Store: "file:///mnt/store"}, []string{"pgha backup on", "are in file:///mnt/store"}},
		{"a store that is away", api.Backups{On: true, Store: "file:///mnt/store", Since: now, Waiting: 3,
			WaitingSince: now.Add(-time.Hour), Problem: "the store does not answer"},
			[]string{"must first receive a newer full backup", "3 WAL files are waiting",
				"  -> WAL has not reached the backup repository", "  -> the store does not answer\n"}},
	} {
		var out strings.Builder
		printBackups(&out, &tc.b, now)
		for _, want := range tc.want {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%s: no %q in:\n%s", tc.name, want, &out)
			}
		}
	}
}

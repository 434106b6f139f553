package archiving

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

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
	r, err := Backlog(dir)
	if err != nil || r.Waiting != 2 || !r.Since.Equal(old) || r.Last != "000000010000000000000002" {
		t.Errorf("got %+v, %v", r, err)
	}
}

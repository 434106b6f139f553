package backup

import (
	"errors"
	"os"
	"slices"
	"testing"

	"pgha/internal/base/pgdata"
)

func TestRearchiveSkipsPlaceholders(t *testing.T) {
	dir := t.TempDir()
	wal, status := dir+"/pg_wal/", dir+"/pg_wal/archive_status/"
	err := os.MkdirAll(status, 0o700)
	for name, text := range map[string]string{"00000002.history": pgdata.TimelinePlaceholder, "00000003.history": "1\t0/1\n"} {
		err = errors.Join(err, os.WriteFile(wal+name, []byte(text), 0o600), os.WriteFile(status+name+".done", nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Rearchive(dir, ""); err != nil || !slices.Equal(got, []string{"00000003.history"}) {
		t.Errorf("archived %q, %v", got, err)
	}
}

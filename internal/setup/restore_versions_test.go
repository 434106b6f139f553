package setup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/internal/pg/pgbackrest"
)

func TestAdviseStoreTime(t *testing.T) {
	const bucket = "s3://acme?region=here"
	for name, tc := range map[string]struct {
		store   string
		err     error
		advised bool
	}{
		"empty bucket":    {bucket, errors.New("no backup"), true},
		"deleted file":    {bucket, &pgbackrest.Error{Output: "FileMissingError: archive.info"}, true},
		"no answer":       {bucket, &pgbackrest.Error{Output: "HostConnectError"}, false},
		"empty directory": {"file:///mnt/backups", errors.New("no backup"), false},
	} {
		var r restoreRun
		r.Key.Store = tc.store
		if got := r.adviseStoreTime(tc.err); !errors.Is(got, tc.err) || strings.Contains(got.Error(), "--store-time") != tc.advised {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestStoreTimeLongAfterLastWAL(t *testing.T) {
	var r restoreRun
	r.StoreTime = time.Date(2026, 12, 21, 14, 0, 0, 0, time.UTC)
	for pause, warns := range map[time.Duration]bool{2 * time.Minute: false, time.Hour: true} {
		text := strings.Join(r.describeStoreTime(r.StoreTime.Add(-pause)), "\n")
		if strings.Contains(text, "an earlier --store-time") != warns {
			t.Errorf("after %s without WAL: %s", pause, text)
		}
	}
}

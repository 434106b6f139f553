package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"pgha/embedded"
)

// fill writes more than the quota of 8 MiB, until the member refuses. Values are
// small beside the quota: it is refused when one more would not fit.
func fill(t *testing.T, s *embedded.Server, key func(i int) string) {
	t.Helper()
	var err error
	for i := 0; i < 100 && err == nil; i++ {
		_, err = s.Client().Put(within(t), key(i), strings.Repeat("v", 128<<10))
	}
	if err == nil {
		// etcd knows its size when it writes to its database, every few seconds, or for this.
		if err := s.SaveSnapshot(within(t), filepath.Join(t.TempDir(), "snap"), nil); err != nil {
			t.Fatal(err)
		}
		_, err = s.Client().Put(within(t), "one", "more")
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatalf("a write over the quota: %v", err)
	}
	eventually(t, "the alarm", func() bool { return len(status(t, s).Alarms) > 0 })
}

// TestFullOfWhatIsInUse: nothing can be thrown away. It is told, and a new start makes room.
func TestFullOfWhatIsInUse(t *testing.T) {
	cfg := newCluster(t).config(1, true)
	cfg.Bootstrap, cfg.QuotaBytes = true, 8<<20
	s := start(t, cfg)
	ready(t, s)
	fill(t, s, func(i int) string { return fmt.Sprint("big", i) })
	for range 2 {
		if _, err := s.Relieve(within(t), false); !errors.Is(err, embedded.ErrFull) || !strings.Contains(err.Error(), "systemctl restart pgha") {
			t.Fatalf("got %v, want ErrFull with the remedy", err)
		}
	}
	s.Stop()
	s = start(t, cfg)
	ready(t, s)
	if _, err := s.Relieve(within(t), false); err != nil {
		t.Fatal(err)
	}
	put(t, s.Client(), "k", "v")
}

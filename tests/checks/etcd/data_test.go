package etcd

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"pgha/embedded"
	"pgha/tests/kit/wait"
)

// exceedQuota writes until the member's 8 MiB quota is exhausted. Values are relatively small because etcd rejects the first
// write that would not fit.
func exceedQuota(t *testing.T, s *embedded.Server, key func(i int) string) {
	t.Helper()
	var err error
	for i := 0; i < 100 && err == nil; i++ {
		_, err = s.Client().Put(testCtx(t), key(i), strings.Repeat("v", 128<<10))
	}
	if err == nil {
		// etcd updates its size on backend commits: every few seconds, or for a snapshot.
		if err := s.SaveSnapshot(testCtx(t), filepath.Join(t.TempDir(), "snap"), nil); err != nil {
			t.Fatal(err)
		}
		_, err = s.Client().Put(testCtx(t), "one", "more")
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatalf("a write over the quota: %v", err)
	}
	wait.Until(t, "the alarm", func() bool { return len(status(t, s).Alarms) > 0 })
}

// TestQuotaFilledByLiveData checks that an error is reported if nothing can be compacted, and that a restart provides more space.
func TestQuotaFilledByLiveData(t *testing.T) {
	cfg := newCluster(t).config(1, true)
	cfg.Bootstrap, cfg.QuotaBytes = true, 8<<20
	s := start(t, cfg)
	awaitReady(t, s)
	exceedQuota(t, s, func(i int) string { return fmt.Sprint("big", i) })
	for range 2 {
		if _, err := s.Relieve(testCtx(t), false); !errors.Is(err, embedded.ErrFull) ||
			!strings.Contains(err.Error(), "systemctl restart pgha") {
			t.Fatalf("got %v, want ErrFull with the remedy", err)
		}
	}
	s.Stop()
	s = start(t, cfg)
	awaitReady(t, s)
	if _, err := s.Relieve(testCtx(t), false); err != nil {
		t.Fatal(err)
	}
	put(t, s.Client(), "k", "v")
}

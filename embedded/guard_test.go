package embedded

import (
	"context"
	"errors"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// TestReadsReturnAfterStop reads from the local member alone, as the daemon does. Such a read goes straight to the database.
func TestReadsReturnAfterStop(t *testing.T) {
	cfg, _ := singleMemberConfig(t)
	s := mustStart(t, cfg)
	ctx := testContext(t)
	if _, err := s.Client().Put(ctx, "key", "value"); err != nil {
		t.Fatal(err)
	}
	s.es.Backend().ForceCommit() // otherwise the reads are served from a buffer
	read := func() error {
		_, err := s.Client().Get(ctx, "key", clientv3.WithSerializable())
		return err
	}
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for read() == nil && ctx.Err() == nil {
			}
			if err := read(); !errors.Is(err, errStopping) {
				t.Errorf("a read after the stop gives %v", err)
			}
		})
	}
	s.Stop()
	if !runWithTimeout(testTimeout, readers.Wait) {
		t.Fatal("a read from the stopped member hangs")
	}
}

func TestStopCancelsRequestAndWaitsForIt(t *testing.T) {
	cfg, _ := singleMemberConfig(t)
	s := mustStart(t, cfg)
	_, err := guarded(testContext(t), newRequestGuard(s.es), func(ctx context.Context) (int, error) {
		go s.es.HardStop()
		<-ctx.Done()
		<-s.es.StoppingNotify()
		if _, err := s.es.KV().Range(t.Context(), []byte("key"), nil, mvcc.RangeOptions{}); err != nil {
			t.Errorf("the database is closed during a request: %v", err)
		}
		return 0, ctx.Err()
	})
	if !errors.Is(err, errStopping) {
		t.Errorf("the canceled request gives %v", err)
	}
}

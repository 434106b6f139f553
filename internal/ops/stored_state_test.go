package ops

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/tests/kit/testetcd"
)

// lossyKV drops the responses to its next few transactions.
type lossyKV struct {
	clientv3.KV
	drops int
}

func (k *lossyKV) Txn(ctx context.Context) clientv3.Txn { return &lossyTxn{k.KV.Txn(ctx), k} }

type lossyTxn struct {
	clientv3.Txn
	kv *lossyKV
}

func (t *lossyTxn) If(cs ...clientv3.Cmp) clientv3.Txn   { return &lossyTxn{t.Txn.If(cs...), t.kv} }
func (t *lossyTxn) Then(ops ...clientv3.Op) clientv3.Txn { return &lossyTxn{t.Txn.Then(ops...), t.kv} }
func (t *lossyTxn) Else(ops ...clientv3.Op) clientv3.Txn { return &lossyTxn{t.Txn.Else(ops...), t.kv} }

func (t *lossyTxn) Commit() (*clientv3.TxnResponse, error) {
	r, err := t.Txn.Commit()
	if err == nil && t.kv.drops > 0 {
		t.kv.drops--
		return nil, errors.New("etcdserver: leader changed")
	}
	return r, err
}

// A lost response must neither fail an operation nor apply a write twice.
func TestStoredStateSurvivesLostResponse(t *testing.T) {
	c, stop, err := testetcd.Start(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	lossy := &lossyKV{KV: c.KV}
	c.KV = lossy
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
	state := NewStoredState[string](n, "way", "the way")
	ctx := t.Context()

	lossy.drops = 2
	if err := state.Put(ctx, "first", 0, nil); err != nil {
		t.Errorf("what was stored, and not answered: %v", err)
	}
	value, rev, err := state.FetchWithRetry(ctx)
	if err != nil || value != "first" {
		t.Errorf("%q, %v", value, err)
	}
	if err := state.Put(ctx, "first", 0, nil); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("somebody else has stored the same: %v", err)
	}
	lossy.drops = 1
	if err := state.Put(ctx, "second", rev-1, nil); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("somebody else has changed it: %v", err)
	}
	if value, _, _ := state.FetchWithRetry(ctx); value != "first" {
		t.Errorf("it became %q", value)
	}
}

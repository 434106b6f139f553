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
	"pgha/tests/testetcd"
)

// deaf is a client of etcd that does not hear the answers to its next few transactions.
type deaf struct {
	clientv3.KV
	misses int
}

func (d *deaf) Txn(ctx context.Context) clientv3.Txn { return &deafTxn{d.KV.Txn(ctx), d} }

type deafTxn struct {
	clientv3.Txn
	of *deaf
}

func (t *deafTxn) If(cs ...clientv3.Cmp) clientv3.Txn   { return &deafTxn{t.Txn.If(cs...), t.of} }
func (t *deafTxn) Then(ops ...clientv3.Op) clientv3.Txn { return &deafTxn{t.Txn.Then(ops...), t.of} }
func (t *deafTxn) Else(ops ...clientv3.Op) clientv3.Txn { return &deafTxn{t.Txn.Else(ops...), t.of} }

func (t *deafTxn) Commit() (*clientv3.TxnResponse, error) {
	r, err := t.Txn.Commit()
	if err == nil && t.of.misses > 0 {
		t.of.misses--
		return nil, errors.New("etcdserver: leader changed")
	}
	return r, err
}

// An answer that is lost neither ends an operation nor makes it do something twice.
func TestCourseAnswerLost(t *testing.T) {
	c, stop, err := testetcd.Start(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	lossy := &deaf{KV: c.KV}
	c.KV = lossy
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Host{})
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
	course := NewCourse[string](n, "way", "the way")
	ctx := t.Context()

	lossy.misses = 2
	if err := course.Put(ctx, "first", 0, nil); err != nil {
		t.Errorf("what was stored, and not answered: %v", err)
	}
	value, rev, err := course.Await(ctx)
	if err != nil || value != "first" {
		t.Errorf("%q, %v", value, err)
	}
	if err := course.Put(ctx, "first", 0, nil); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("somebody else has stored the same: %v", err)
	}
	lossy.misses = 1
	if err := course.Put(ctx, "second", rev-1, nil); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("somebody else has changed it: %v", err)
	}
	if value, _, _ := course.Await(ctx); value != "first" {
		t.Errorf("it became %q", value)
	}
}

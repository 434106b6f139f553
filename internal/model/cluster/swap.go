package cluster

import (
	"bytes"
	"context"
	"errors"
	"time"

	mvccpb "go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// SwapWithin is for how long most changes are asked for while etcd elects a leader.
const SwapWithin = 5 * time.Second

const swapAgain = 200 * time.Millisecond

// Swap makes a change in one transaction, if when holds. It asks again, for as long as within,
// where no answer comes: whoever leads etcd may just have changed. The first operation is a put;
// that what it puts is there already says that only the answer was lost. now is what stands at
// its key afterwards, and done whether that is this change.
func Swap(ctx context.Context, client func() (*clientv3.Client, error), within time.Duration, when []clientv3.Cmp, then ...clientv3.Op) (now *mvccpb.KeyValue, done bool, err error) {
	put := &mvccpb.KeyValue{Key: then[0].KeyBytes(), Value: then[0].ValueBytes()}
	for began, unsure := time.Now(), false; ; {
		c, err := client()
		if err == nil {
			var r *clientv3.TxnResponse
			if r, err = c.Txn(ctx).If(when...).Then(then...).Else(clientv3.OpGet(string(put.Key))).Commit(); err == nil {
				if r.Succeeded {
					put.ModRevision = r.Header.Revision
					return put, true, nil
				}
				kvs := r.Responses[0].GetResponseRange().Kvs
				if len(kvs) == 0 {
					return &mvccpb.KeyValue{Key: put.Key}, false, nil
				}
				return kvs[0], unsure && bytes.Equal(kvs[0].Value, put.Value), nil
			}
			unsure = true
		}
		if !unanswered(err) || time.Since(began) > within {
			return nil, false, err
		}
		select {
		case <-ctx.Done():
			return nil, false, err
		case <-time.After(swapAgain):
		}
	}
}

// unanswered says whether etcd may give another answer in a moment.
func unanswered(err error) bool {
	var refusal *Error
	if errors.As(err, &refusal) {
		return refusal.Code == CodeUnavailable
	}
	code := status.Code(err)
	if e := (rpctypes.EtcdError{}); errors.As(err, &e) {
		code = e.Code()
	}
	switch code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown:
		return !errors.Is(err, context.Canceled)
	}
	return false
}

// swap is [Swap] for the store's own changes. [ErrConflict] when something has changed before.
func (s *Store) swap(ctx context.Context, when []clientv3.Cmp, then ...clientv3.Op) (rev int64, err error) {
	now, done, err := Swap(ctx, func() (*clientv3.Client, error) { return s.c, nil }, SwapWithin, when, then...)
	switch {
	case err != nil:
		return 0, err
	case !done:
		return 0, conflict(string(then[0].KeyBytes()))
	}
	return now.ModRevision, nil
}

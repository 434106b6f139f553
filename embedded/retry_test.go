package embedded

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3"
)

// fakeServer simulates one leader change.
type fakeServer struct{ leaderChanged chan struct{} }

func (f fakeServer) LeaderChangedNotify() <-chan struct{} {
	select {
	case <-f.leaderChanged:
		return nil // no further change
	default:
		return f.leaderChanged
	}
}

func TestReadIsRetriedOnlyOnLeaderChange(t *testing.T) {
	broken := errors.New("broken")
	for _, tc := range []struct {
		results []error
		want    error
		left    int
	}{
		{[]error{nil, broken}, nil, 1},
		{[]error{rpctypes.ErrGRPCLeaderChanged, rpctypes.ErrGRPCLeaderChanged, nil, broken}, nil, 1},
		{[]error{rpctypes.ErrGRPCLeaderChanged, broken, nil}, broken, 1},
	} {
		read := func() (int, error) {
			err := tc.results[0]
			tc.results = tc.results[1:]
			return 0, err
		}
		if _, err := retryDropped(t.Context(), read); !errors.Is(err, tc.want) || len(tc.results) != tc.left {
			t.Errorf("%v, with %d answers left; want %v and %d", err, len(tc.results), tc.want, tc.left)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := retryDropped(ctx, func() (int, error) { return 0, rpctypes.ErrGRPCLeaderChanged }); !errors.Is(err,
		rpctypes.ErrGRPCLeaderChanged) {
		t.Errorf("it goes on after its end: %v", err)
	}
}

func TestRetryWriteAcrossLeaderChange(t *testing.T) {
	for _, tc := range []struct {
		name    string
		dropped int // number of dropped attempts
		latency time.Duration
		want    error
	}{
		{"taken by the one before, and answered", 0, lostRequestTimeout / 2, nil},
		{"taken by the one before, and lost", 0, time.Hour, errRequestLost},
		{"taken by the next one, whose disk is slow", 3, 3 * lostRequestTimeout, nil},
		{"taken by nobody", 1 << 20, 0, raft.ErrProposalDropped},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				change := make(chan struct{})
				time.AfterFunc(droppedRetryDelay/2, func() { close(change) })
				tries := 0
				_, err := retryWrite(t.Context(), fakeServer{leaderChanged: change}, func(ctx context.Context) (int, error) {
					if tries++; tries <= tc.dropped {
						return 0, raft.ErrProposalDropped
					}
					select {
					case <-ctx.Done():
						return 0, ctx.Err()
					case <-time.After(tc.latency):
						return 0, nil
					}
				})
				if !errors.Is(err, tc.want) {
					t.Errorf("got %v, want %v", err, tc.want)
				}
			})
		})
	}
}

package daemon

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitEtcdSilence(t *testing.T) {
	for name, c := range map[string]struct {
		from, until time.Duration // of the outage
		want        bool
	}{
		"etcd answers":         {0, 0, false},
		"an election":          {0, 3 * time.Second, false},
		"etcd never started":   {0, time.Hour, true},
		"the quorum gets lost": {20 * time.Second, time.Hour, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			start := time.Now()
			got := awaitEtcdSilence(ctx, func(context.Context) error {
				if now := time.Since(start); now >= c.from && now < c.until {
					return errors.New("no leader")
				}
				return nil
			})
			if got != c.want {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}

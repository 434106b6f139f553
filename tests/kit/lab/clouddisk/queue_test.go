package clouddisk

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueDelays(t *testing.T) {
	for name, test := range map[string]struct {
		settings settings
		want     time.Duration
	}{
		"no limit":          {settings{}, 0},
		"requests":          {settings{Limits: Limits{IOPS: 50, BytesPerSecond: 1e9}}, 2*time.Second - Burst},
		"bandwidth":         {settings{Limits: Limits{IOPS: 50, BytesPerSecond: 1e4}}, 10*time.Second - Burst},
		"latencies overlap": {settings{Limits: Limits{Latency: time.Second}}, time.Second},
		"lifted limit":      {settings{Limits: Limits{IOPS: 1}}, time.Minute},
		"stall":             {settings{Stalled: true}, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			q, start := newQueue(), time.Now()
			q.apply(test.settings)
			defer time.AfterFunc(time.Minute, func() { q.apply(settings{}) }).Stop()
			var requests sync.WaitGroup
			for range 50 {
				requests.Go(func() { q.wait(1000, 0) })
				requests.Go(func() { q.wait(0, 1000) })
			}
			requests.Wait()
			if took := time.Since(start); took != test.want || q.usage != (Usage{100, 50000, 50000}) {
				t.Errorf("%s: %+v took %s, want %s", name, q.usage, took, test.want)
			}
		})
	}
}
